//! The kinds of RocketMQ's keys, and the conversion of their values.

use humantime_serde::re::humantime::parse_duration;
use proto::{
    address::{split_address, strip_brackets},
    units::parse_size,
};

use crate::layers::{Assignment, LayerError, Properties, Values};

/// The keys of one of RocketMQ's servers that matter here. Its other keys tune parts that we do not
/// have.
#[derive(Debug)]
pub struct Dialect {
    pub(super) mapped: &'static [Mapping],
    pub(super) fixed: &'static [&'static [Fixed]],
}

/// A key of RocketMQ's that is one of our settings.
#[derive(Debug)]
pub struct Mapping {
    pub theirs: &'static str,
    pub ours: &'static str,
    unit: Unit,
}

/// How RocketMQ writes a value.
#[derive(Debug, Clone, Copy)]
pub(super) enum Unit {
    Text,
    /// Separated by semicolons.
    List,
    Number,
    Bytes,
    /// A number of this unit, such as `ms`.
    Time(&'static str),
    /// A boolean, with our values for true and for false.
    Switch(&'static str, &'static str),
}

/// A key of RocketMQ's that changes what applications see, and cannot be set here.
#[derive(Debug)]
pub struct Fixed {
    key: &'static str,
    value: Value,
    /// What happens here whatever the key says.
    consequence: &'static str,
}

/// The value that describes what we do.
#[derive(Debug)]
pub(super) enum Value {
    Always(&'static str),
    /// That of this setting.
    Of(&'static str),
    /// The host of the first address in this setting.
    HostOf(&'static str),
    /// Whether this setting has this value.
    Whether(&'static str, &'static str),
    /// Any class of this Java package.
    ClassOf(&'static str),
}

pub(super) const fn mapped(theirs: &'static str, ours: &'static str, unit: Unit) -> Mapping {
    Mapping { theirs, ours, unit }
}

pub(super) const fn fixed(
    key: &'static str,
    value: &'static str,
    consequence: &'static str,
) -> Fixed {
    Fixed { key, value: Value::Always(value), consequence }
}

pub(super) const fn derived(key: &'static str, value: Value, consequence: &'static str) -> Fixed {
    Fixed { key, value, consequence }
}

impl Dialect {
    /// The keys that are settings of ours.
    pub fn mappings(&self) -> &'static [Mapping] {
        self.mapped
    }

    fn all_fixed(&self) -> impl Iterator<Item = &'static Fixed> {
        self.fixed.iter().copied().flatten()
    }

    pub fn fixed(&self, key: &str) -> Option<&'static Fixed> {
        self.all_fixed().find(|fixed| fixed.key.eq_ignore_ascii_case(key))
    }

    /// Removes the keys that cannot be set. Returns a warning for each that asks for something else
    /// than we do; it omits the value, which may be a password.
    pub fn review(&self, file: &mut Properties, values: &Values) -> Vec<String> {
        let warning = |fixed: &Fixed| {
            let Assignment { key, value, origin } = file.take(fixed.key)?;
            let consequence = fixed.objection(&value, values)?;
            Some(format!("{key} in {origin}: not applied; {consequence}"))
        };
        self.all_fixed().filter_map(warning).collect()
    }

    /// Each key that has a value here, as RocketMQ writes it.
    pub fn report(&self, values: &Values) -> Vec<(&'static str, String)> {
        let mapped = self.mapped.iter().map(|mapping| (mapping.theirs, mapping.value(values)));
        let fixed = self.all_fixed().map(|fixed| (fixed.key, fixed.value(values)));
        let all = mapped.chain(fixed);
        all.filter_map(|(key, value)| Some((key, value.filter(|value| !value.is_empty())?)))
            .collect()
    }
}

impl Mapping {
    /// Our setting for an entry with this key.
    ///
    /// # Errors
    /// The value is not the number or boolean that the key takes.
    pub fn translate(&self, entry: &Assignment) -> Result<Assignment, LayerError> {
        let number = || entry.parse::<u64>("a whole number");
        let value = match self.unit {
            Unit::Text | Unit::List => entry.value.clone(),
            Unit::Number | Unit::Bytes => number()?.to_string(),
            Unit::Time(unit) => format!("{}{unit}", number()?),
            Unit::Switch(on, off) => if entry.parse("true or false")? { on } else { off }.into(),
        };
        Ok(entry.translated(self.ours, value))
    }

    fn value(&self, values: &Values) -> Option<String> {
        let ours = values.get(self.ours)?;
        Some(match self.unit {
            Unit::Text | Unit::Number => ours.clone(),
            Unit::List => ours.replace(',', ";"),
            Unit::Bytes => parse_size::<u64>(ours).ok()?.to_string(),
            Unit::Time(unit) => {
                let millis = |text: &str| Some(parse_duration(text).ok()?.as_millis() as f64);
                // Our 0 is "no limit", which RocketMQ has no value for.
                let time = millis(ours).filter(|time| *time > 0.0)?;
                (time / millis(&format!("1{unit}"))?).to_string()
            }
            Unit::Switch(on, _) => (ours == on).to_string(),
        })
    }
}

impl Fixed {
    fn value(&self, values: &Values) -> Option<String> {
        match self.value {
            Value::Always(value) => Some(value.to_owned()),
            Value::Of(key) => values.get(key).cloned(),
            Value::HostOf(key) => {
                let (host, _) = split_address(values.get(key)?.split(',').next()?)?;
                Some(strip_brackets(host).to_owned())
            }
            Value::Whether(key, value) => Some((values.get(key)? == value).to_string()),
            Value::ClassOf(_) => None,
        }
    }

    /// What happens instead; `None` if `wanted` is what we do.
    pub fn objection(&self, wanted: &str, values: &Values) -> Option<&'static str> {
        let holds = match self.value {
            Value::ClassOf(package) => wanted.starts_with(package),
            _ => self.value(values).is_some_and(|value| value.eq_ignore_ascii_case(wanted)),
        };
        (!holds).then_some(self.consequence)
    }
}
