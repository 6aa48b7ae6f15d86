//! Stores labels or annotations. Rules mostly look for keys that an object lacks, so that answer needs no search.

use std::{borrow::Cow, ops::Deref};

use litemap::LiteMap;

/// A string that is usually a constant. A forecast uses millions of them, so constants aren't copied.
pub type Key = Cow<'static, str>;

/// Labels or annotations, as a sorted list.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StringMap {
    entries: LiteMap<Key, String>,
    /// The union of [`bit_of`] for all keys: a Bloom filter.
    bits: u128,
}

impl StringMap {
    #[inline]
    pub fn get(&self, key: &str) -> Option<&String> {
        if self.bits & bit_of(key) == 0 { None } else { self.find(key) }
    }

    pub fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Sets a key, and returns its previous value.
    pub fn insert(&mut self, key: Key, value: String) -> Option<String> {
        self.bits |= bit_of(&key);
        self.entries.insert(key, value)
    }

    /// Removes a key, and returns its value.
    pub fn remove(&mut self, key: &str) -> Option<String> {
        let value = self.entries.remove(key);
        self.bits = bits_of(&self.entries);
        value
    }

    pub fn retain(&mut self, keep: impl FnMut(&Key, &String) -> bool) {
        self.entries.retain(keep);
        self.bits = bits_of(&self.entries);
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&Key, &mut String)> {
        self.entries.iter_mut()
    }

    /// Looks up a key. Small maps are scanned, which is faster than a binary search because most keys differ in length.
    fn find(&self, key: &str) -> Option<&String> {
        const FEW: usize = 11;
        if self.len() <= FEW { self.iter().find(|(known, _)| *known == key).map(|(_, value)| value) } else { self.entries.get(key) }
    }
}

/// Hashes a key by its length and its last byte, because many keys begin alike.
#[inline]
fn bit_of(key: &str) -> u128 {
    let last = key.bytes().next_back().map_or(0, usize::from);
    1 << ((key.len() + last * 23) % 128)
}

fn bits_of(entries: &LiteMap<Key, String>) -> u128 {
    entries.keys().fold(0, |bits, key| bits | bit_of(key))
}

impl Deref for StringMap {
    type Target = LiteMap<Key, String>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl FromIterator<(Key, String)> for StringMap {
    fn from_iter<I: IntoIterator<Item = (Key, String)>>(entries: I) -> Self {
        let entries = LiteMap::from_iter(entries);
        Self { bits: bits_of(&entries), entries }
    }
}

impl IntoIterator for StringMap {
    type Item = (Key, String);
    type IntoIter = <LiteMap<Key, String> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_iter()
    }
}

impl Extend<(Key, String)> for StringMap {
    fn extend<I: IntoIterator<Item = (Key, String)>>(&mut self, entries: I) {
        self.entries.extend(entries);
        self.bits = bits_of(&self.entries);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_answers_like_a_plain_map_after_each_change() {
        let keys = Vec::from_iter((0..300).map(|number| format!("{}{}", "k".repeat(number % 40), number / 40)));
        let entry = |key: &String| (Key::from(key.clone()), format!("of {key}"));
        let (mut map, mut plain) = (StringMap::default(), BTreeMap::new());
        for (step, key) in keys.iter().enumerate() {
            let earlier = keys[step / 2].as_str();
            match step % 5 {
                0 => assert_eq!(map.remove(earlier), plain.remove(earlier)),
                1 => {
                    map.retain(|key, _| key != earlier);
                    plain.retain(|key, _| key != earlier);
                }
                2 => {
                    map.extend([entry(key)]);
                    plain.extend([entry(key)]);
                }
                _ => assert_eq!(map.insert(entry(key).0, entry(key).1), plain.insert(entry(key).0, entry(key).1)),
            }
            assert!(keys.iter().all(|key| map.get(key) == plain.get(key.as_str())), "step {step}");
            assert_eq!(map, StringMap::from_iter(plain.clone()), "step {step}");
        }
    }
}
