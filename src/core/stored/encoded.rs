//! Caches a value's JSON next to the value. Records in annotations have thousands of entries, so each is serialized
//! once.

use std::{
    ops::Deref,
    sync::{Arc, OnceLock},
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

/// An immutable, shared value together with its JSON.
#[derive(Debug, Clone)]
pub struct Encoded<T>(Arc<(T, Text)>);

#[derive(Debug)]
enum Text {
    /// The JSON of a new value, serialized on first use.
    Own(OnceLock<Option<Box<RawValue>>>),
    /// The text of the annotation from which the value was parsed.
    Found(Option<String>),
    /// The text of an annotation in an older form, which must be written again.
    Outdated(Option<String>),
    /// The text of an annotation that can't be parsed. The value is the default.
    Broken(Option<String>),
}

impl<T: Clone + Default + PartialEq + Serialize> Encoded<T> {
    /// Pairs an annotation's text with the value parsed from it. `value` is `None` if parsing failed.
    pub fn found(text: Option<&str>, value: Option<T>) -> Self {
        let text = text.map(str::to_owned);
        Self(Arc::new(match value {
            Some(value) => (value, Text::Found(text)),
            None => (T::default(), Text::Broken(text)),
        }))
    }

    /// Pairs an annotation's text with the value that it was converted to.
    pub fn outdated(text: Option<&str>, value: T) -> Self {
        Self(Arc::new((value, Text::Outdated(text.map(str::to_owned)))))
    }

    /// Returns the annotation text for this value, or `None` if it needs no annotation, as with a new default value.
    pub fn text(&self) -> Option<&str> {
        match &self.0.1 {
            Text::Own(_) if **self == T::default() => None,
            Text::Own(_) => self.written().map(RawValue::get),
            Text::Found(text) | Text::Outdated(text) | Text::Broken(text) => text.as_deref(),
        }
    }

    /// Whether the annotation could not be parsed.
    pub fn is_broken(&self) -> bool {
        matches!(self.0.1, Text::Broken(_))
    }

    /// Returns an `Encoded` for the new `value`, or `None` if this one already holds it, and is neither broken nor outdated.
    pub fn changed_to(&self, value: &T) -> Option<Self> {
        (matches!(self.0.1, Text::Broken(_) | Text::Outdated(_)) || **self != *value).then(|| value.clone().into())
    }
}

impl<T: Serialize> Encoded<T> {
    /// Returns the cached JSON of a new value, serializing it on first use. A value from an annotation has none.
    fn written(&self) -> Option<&RawValue> {
        let (value, Text::Own(text)) = &*self.0 else { return None };
        text.get_or_init(|| to_raw_value(value).ok()).as_deref()
    }
}

impl<T> From<T> for Encoded<T> {
    fn from(value: T) -> Self {
        Self(Arc::new((value, Text::Own(OnceLock::new()))))
    }
}

impl<T: Default> Default for Encoded<T> {
    fn default() -> Self {
        Self(Arc::new((T::default(), Text::Found(None))))
    }
}

impl<T: Serialize> Serialize for Encoded<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.written() {
            Some(json) => json.serialize(serializer),
            None => T::serialize(self, serializer),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Encoded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::from)
    }
}

impl<T> Deref for Encoded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<T: PartialEq> PartialEq for Encoded<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || **self == **other
    }
}

impl<T: Eq> Eq for Encoded<T> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_that_was_found_stays_as_it_is_until_the_value_changes() {
        let found = Encoded::found(Some(" [1, 2] "), Some(vec![1, 2]));
        assert_eq!((found.text(), found.changed_to(&vec![1, 2])), (Some(" [1, 2] "), None));
        assert_eq!(found.changed_to(&vec![3]).unwrap().text(), Some("[3]"));
        assert_eq!(found.changed_to(&Vec::new()).unwrap().text(), None);
    }

    #[test]
    fn a_broken_text_is_replaced_even_by_the_default() {
        let broken = Encoded::<Vec<u8>>::found(Some("[1"), None);
        assert_eq!((broken.is_broken(), broken.text(), broken.len()), (true, Some("[1"), 0));
        assert_eq!(broken.changed_to(&Vec::new()).unwrap().text(), None);
    }

    #[test]
    fn inside_another_value_it_has_the_plain_form() {
        let parts = [Encoded::from(vec![1]), Encoded::default(), Encoded::found(Some("[ 2 ]"), Some(vec![2]))];
        assert_eq!(serde_json::to_string(&parts).unwrap(), "[[1],[],[2]]");
    }
}
