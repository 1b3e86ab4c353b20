//! Numbers that have outgrown their released 32-bit fields.
//!
//! In JSON the field `NAME` saturates, and `NAME_64` has the number only then. The views have one
//! 64-bit field, with `#[serde(flatten, with = "large::NAME")]`.

const SMALL_MAX: u64 = u32::MAX as u64;

/// Declares a module for `serde(with)` for each pair of fields. `T` is `u64` or `Option<u64>`.
macro_rules! pairs {
    ($($name:ident $large:ident),*) => {
        #[cfg(feature = "schema")]
        const NAMES: &[&str] = &[$(stringify!($name)),*];

        $(pub(super) mod $name {
            use serde::{Deserialize, Deserializer, Serialize, Serializer};

            #[derive(Serialize, Deserialize)]
            struct Pair {
                $name: Option<u64>,
                #[serde(skip_serializing_if = "Option::is_none")]
                $large: Option<u64>,
            }

            pub(crate) fn serialize<T: Copy + Into<Option<u64>>, S: Serializer>(
                value: &T,
                to: S,
            ) -> Result<S::Ok, S::Error> {
                let value: Option<u64> = (*value).into();
                let small = value.map(|it| it.min(super::SMALL_MAX));
                Pair { $name: small, $large: value.filter(|_| value != small) }.serialize(to)
            }

            pub(crate) fn deserialize<'de, T: Default + From<u64>, D: Deserializer<'de>>(
                from: D,
            ) -> Result<T, D::Error> {
                let pair = Pair::deserialize(from)?;
                Ok(pair.$large.or(pair.$name).map(T::from).unwrap_or_default())
            }
        })*
    };
}

pairs!(limit limit_64, burst burst_64, number number_64, remaining remaining_64);

/// Adds the 64-bit fields to the schema of a view.
#[cfg(feature = "schema")]
pub(super) fn split_schema(schema: &mut schemars::Schema) {
    let Some(fields) = schema.get_mut("properties").and_then(|it| it.as_object_mut()) else {
        return;
    };
    for name in NAMES {
        let Some(small) = fields.get_mut(*name).filter(|it| it["format"] == "uint32") else {
            continue;
        };
        // It was serialized as a pair.
        if let Some(default) = small.get_mut("default") {
            *default = default[*name].take();
        }
        let text = format!("The full `{name}`. Present only if that is saturated at {SMALL_MAX}.");
        let large =
            schemars::json_schema!({"description": text, "type": "integer", "format": "uint64"});
        fields.insert(format!("{name}_64"), large.into());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::SMALL_MAX;
    use crate::view::{CounterRow, DecisionRow, UsageRow};

    #[test]
    fn only_saturated_fields_have_twins() {
        let row = UsageRow { number: 1 << 53, remaining: SMALL_MAX, ..UsageRow::default() };
        let sent = json!(row);
        assert_eq!([&sent["number"], &sent["remaining"]], [&json!(SMALL_MAX); 2]);
        assert_eq!(sent["number_64"], row.number);
        assert_eq!(sent.get("remaining_64"), None);
        assert_eq!(serde_json::from_value::<UsageRow>(sent).unwrap(), row);
    }

    #[test]
    fn missing_numbers_keep_their_form() {
        assert_eq!(json!(CounterRow::default()).get("remaining"), Some(&json!(null)));
        assert_eq!(json!(DecisionRow::default()).get("remaining"), None);
        assert_eq!(serde_json::from_str::<DecisionRow>("{}").unwrap(), DecisionRow::default());
    }
}
