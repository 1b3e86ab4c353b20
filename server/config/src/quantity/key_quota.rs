//! An API key's own quota as text: `500/m`, `500/m,burst=50`, `unlimited`, or a number alone
//! for a concurrency limit, a calendar window or credits.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use tollgate_auth::KeyQuota;
use tollgate_core::descriptor::HITS_MAX;

use super::Rate;
use crate::report::excerpt;

/// A [`KeyQuota`] as operators write it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyQuotaText(pub KeyQuota);

impl FromStr for KeyQuotaText {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "unlimited" {
            return Ok(Self(KeyQuota::Unlimited));
        }
        if let Ok(hits @ ..=HITS_MAX) = text.parse() {
            return Ok(Self(KeyQuota::rate(hits, Duration::ZERO)));
        }
        let (rate, burst) = text.split_once(',').map_or((text, None), |(a, b)| (a, Some(b)));
        let Rate { hits, per } = rate.parse()?;
        let parse = |burst: &str| {
            let number = burst.trim().strip_prefix("burst=").and_then(|it| it.parse().ok());
            number.filter(|number| (1..=HITS_MAX).contains(number)).ok_or_else(|| {
                format!(
                    "expected `burst=` and a positive number after the rate, found `{}`",
                    excerpt(burst)
                )
            })
        };
        Ok(Self(KeyQuota::Rate { hits, per, burst: burst.map(parse).transpose()? }))
    }
}

impl fmt::Display for KeyQuotaText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let KeyQuota::Rate { hits, per, burst } = self.0 else { return f.write_str("unlimited") };
        if per.is_zero() {
            return write!(f, "{hits}");
        }
        write!(f, "{}", Rate { hits, per })?;
        burst.map_or(Ok(()), |burst| write!(f, ",burst={burst}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read_back() {
        for text in ["500/m", "500/m,burst=50", "unlimited"] {
            assert_eq!(text.parse::<KeyQuotaText>().unwrap().to_string(), text);
        }
        for text in ["", "-500", "500/m,", "500/m,burst=0", "500/m,50", "unlimited,burst=1"] {
            assert!(text.parse::<KeyQuotaText>().is_err(), "{text}");
        }
    }
}
