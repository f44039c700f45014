//! `lite.sub.wildcard`: the attribute of a consumer group that reads every lite topic of its parent.
//! It is stored beside the [`GroupAttributes`], whose layout is fixed.

use super::attributes::{
    AttributeMap, BIND_TOPIC, CLIENT_QUOTA, GroupAttributes, InvalidAttribute, MODEL,
    PRIORITY_FACTOR, RESET_ON_TAKEOVER, RESET_ON_UNSUBSCRIBE, invalid,
};

/// The attribute's name.
pub const WILDCARD: &str = "lite.sub.wildcard";

const MAX_VALUE_BYTES: usize = 64;

/// All attributes of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllGroupAttributes {
    pub base: GroupAttributes,
    /// As in RocketMQ, only its presence has an effect. The value is kept for listings.
    pub wildcard: Option<String>,
}

impl AllGroupAttributes {
    pub const NAMES: &[&str] = &[
        BIND_TOPIC,
        MODEL,
        RESET_ON_TAKEOVER,
        RESET_ON_UNSUBSCRIBE,
        CLIENT_QUOTA,
        WILDCARD,
        PRIORITY_FACTOR,
    ];

    /// # Errors
    /// See [`InvalidAttribute`].
    pub fn parse(attributes: &AttributeMap) -> Result<Self, InvalidAttribute> {
        let mut others = attributes.clone();
        let wildcard = others.remove(WILDCARD);
        if let Some(value) = &wildcard {
            check_value(value)?;
        }

        match GroupAttributes::parse(&others) {
            Ok(base) => Ok(Self { base, wildcard }),
            Err(InvalidAttribute::Unknown { name, .. }) => {
                Err(InvalidAttribute::Unknown { name, known: Self::NAMES })
            }
            Err(error) => Err(error),
        }
    }

    #[must_use]
    pub fn to_map(&self) -> AttributeMap {
        let mut map = self.base.to_map();
        map.extend(self.wildcard.clone().map(|value| (WILDCARD.to_owned(), value)));
        map
    }
}

/// Refuses `false`, which would turn the wildcard on.
fn check_value(value: &str) -> Result<(), InvalidAttribute> {
    if value.is_empty() || value.len() > MAX_VALUE_BYTES || value.eq_ignore_ascii_case("false") {
        let expected = format!(
            "true, or another text of up to {MAX_VALUE_BYTES} bytes; -{WILDCARD} turns it off"
        );
        return Err(invalid(WILDCARD, value, &expected));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lite::edit;

    fn parse(changes: &str) -> Result<AllGroupAttributes, InvalidAttribute> {
        let mut map = AttributeMap::new();
        edit(&mut map, changes.split(',')).unwrap();
        AllGroupAttributes::parse(&map)
    }

    #[test]
    fn the_wildcard_is_listed_with_its_value_beside_the_other_attributes() {
        let map = parse("+lite.bind.topic=chat,+lite.sub.wildcard=*").unwrap().to_map();
        assert_eq!((&*map[BIND_TOPIC], &*map[WILDCARD], map.len()), ("chat", "*", 2));
    }

    #[test]
    fn false_and_unknown_names_are_refused_with_the_remedy() {
        let error = |changes| parse(changes).unwrap_err().to_string();
        assert!(error("+lite.sub.wildcard=false").ends_with("-lite.sub.wildcard turns it off"));
        assert!(error("+lite.sub.wild=true").contains(WILDCARD));
    }

    #[test]
    fn every_base_attribute_is_known() {
        assert!(GroupAttributes::NAMES.iter().all(|name| AllGroupAttributes::NAMES.contains(name)));
    }
}
