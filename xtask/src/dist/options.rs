//! The command line of `cargo xtask dist`.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};

#[derive(Debug, Default)]
pub(super) struct Options {
    /// Package this binary instead of building one.
    pub(super) binary: Option<PathBuf>,
    pub(super) out: Option<PathBuf>,
    pub(super) formats: Vec<Format>,
    pub(super) compression: Compression,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Format {
    Tar,
    Deb,
    Image,
    Chart,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Compression {
    Fast,
    #[default]
    Best,
}

impl Options {
    pub(super) fn parse(args: &[String]) -> Result<Self> {
        let mut options = Self::default();
        let mut only = Vec::new();
        let mut args = args.iter();
        while let Some(flag) = args.next() {
            let mut value = || {
                let value = args.next().filter(|value| !value.starts_with("--"));
                value.with_context(|| format!("`{flag}` needs a value"))
            };
            match flag.as_str() {
                "--binary" => options.binary = Some(value()?.into()),
                "--out" => options.out = Some(value()?.into()),
                "--only" => only.push(Format::parse(value()?)?),
                "--fast" => options.compression = Compression::Fast,
                _ => bail!("`dist` has no option `{flag}`"),
            }
        }
        options.formats = Format::ALL.into();
        options.formats.retain(|format| only.is_empty() || only.contains(format));
        Ok(options)
    }
}

impl Format {
    const ALL: [Self; 4] = [Self::Tar, Self::Deb, Self::Image, Self::Chart];

    fn parse(name: &str) -> Result<Self> {
        let format = Self::ALL.into_iter().find(|format| format.name() == name);
        format
            .with_context(|| format!("unknown format `{name}`: expected tar, deb, image or chart"))
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Tar => "tar",
            Self::Deb => "deb",
            Self::Image => "image",
            Self::Chart => "chart",
        }
    }

    /// The required programs besides coreutils, each with the Debian package that provides it.
    pub(super) fn tools(self) -> &'static [(&'static str, &'static str)] {
        const STRIP: (&str, &str) = ("strip", "binutils");
        match self {
            Self::Tar | Self::Chart => &[STRIP, ("tar", "tar"), ("gzip", "gzip")],
            Self::Deb => &[STRIP, ("dpkg-deb", "dpkg"), ("dpkg-shlibdeps", "dpkg-dev")],
            Self::Image => &[STRIP, ("ldd", "libc-bin")],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Format, Options};

    fn parse(line: &str) -> anyhow::Result<Options> {
        Options::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn only_selects_each_format_once() {
        assert_eq!(parse("").unwrap().formats, Format::ALL);
        let options = parse("--only deb --only tar --only deb").unwrap();
        assert_eq!(options.formats, [Format::Tar, Format::Deb]);
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, name) in [("--only rpm", "rpm"), ("--out --fast", "--out"), ("-x", "-x")] {
            assert!(parse(line).unwrap_err().to_string().contains(name), "{line}");
        }
    }
}
