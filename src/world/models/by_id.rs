//! Stores hosts and Pods by ID. A hash table would scatter the entries of one age, which are used together.

use std::{collections::BTreeSet, ops::Index};

/// A collection that gives its objects increasing IDs, and never reuses one.
#[derive(Debug, Clone)]
pub struct ById<T> {
    objects: Vec<Option<Box<T>>>,
    /// See [`Self::take_changed`].
    changed: Vec<u32>,
    /// Whether changes are recorded. In a world that never takes them, the list would only grow.
    is_tracked: bool,
}

impl<T> ById<T> {
    /// Returns the ID that [`Self::push`] assigns next.
    pub fn next_id(&self) -> u32 {
        u32::try_from(self.objects.len()).unwrap_or(u32::MAX)
    }

    /// Adds an object and returns its ID.
    pub fn push(&mut self, object: T) -> u32 {
        let id = self.next_id();
        self.objects.push(Some(Box::new(object)));
        self.note_change(id);
        id
    }

    pub fn get(&self, id: &u32) -> Option<&T> {
        self.objects.get(*id as usize)?.as_deref()
    }

    pub fn get_mut(&mut self, id: &u32) -> Option<&mut T> {
        self.note_change(*id);
        self.objects.get_mut(*id as usize)?.as_deref_mut()
    }

    pub fn remove(&mut self, id: &u32) -> Option<Box<T>> {
        self.note_change(*id);
        self.objects.get_mut(*id as usize)?.take()
    }

    /// Returns the IDs of the objects that were added, removed or borrowed mutably since the last call. The first call
    /// returns all IDs.
    pub fn take_changed(&mut self) -> BTreeSet<u32> {
        if std::mem::replace(&mut self.is_tracked, true) { self.changed.drain(..).collect() } else { (0..self.next_id()).collect() }
    }

    /// Whether an object may have changed since [`Self::take_changed`].
    pub fn has_changed(&self) -> bool {
        !self.is_tracked || !self.changed.is_empty()
    }

    fn note_change(&mut self, id: u32) {
        if self.is_tracked {
            self.changed.push(id);
        }
    }

    /// Iterates over the objects with their IDs, oldest first. Its cost includes the slots of removed objects.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u32, &T)> {
        (0..self.next_id()).zip(&self.objects).filter_map(|(id, object)| Some((id, object.as_deref()?)))
    }
}

impl<T> Index<&u32> for ById<T> {
    type Output = T;

    #[allow(clippy::expect_used, reason = "as the index of a map")]
    fn index(&self, id: &u32) -> &T {
        self.get(id).expect("no object has this number")
    }
}

impl<T> Default for ById<T> {
    fn default() -> Self {
        Self { objects: Vec::new(), changed: Vec::new(), is_tracked: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_take_no_memory_until_they_are_first_requested() {
        let mut objects = ById::default();
        let [first, second] = ["a", "b"].map(|name| objects.push(name));
        objects.get_mut(&first);
        assert!(objects.changed.is_empty());
        assert_eq!(objects.take_changed(), [first, second].into());
        objects.remove(&second);
        assert_eq!(objects.take_changed(), [second].into());
        assert!(objects.take_changed().is_empty());
    }
}
