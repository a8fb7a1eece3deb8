//! Ordered maps in this process, each with a hash map from names to scores, which a board needs
//! too.

use std::collections::{BTreeMap, HashMap};
use std::hint::black_box;
use std::time::Duration;

use crate::work::{Name, Side};

/// Sorts the highest score first, and equal scores by the time of their last change.
type Place = (i64, u64);

pub trait Order {
    fn new() -> Self;
    fn insert(&mut self, place: Place, name: Name);
    fn remove(&mut self, place: Place);
    fn rank(&self, place: Place) -> usize;
    fn first(&self, count: usize) -> u64;
    const RANKS: bool;
}

pub struct IndexSet(indexset::BTreeMap<Place, Name>);

impl Order for IndexSet {
    fn new() -> Self {
        Self(indexset::BTreeMap::new())
    }

    fn insert(&mut self, place: Place, name: Name) {
        self.0.insert(place, name);
    }

    fn remove(&mut self, place: Place) {
        self.0.remove(&place);
    }

    fn rank(&self, place: Place) -> usize {
        self.0.rank(&place)
    }

    fn first(&self, count: usize) -> u64 {
        self.0.iter().take(count).map(|(_, name)| u64::from(name[0])).sum()
    }

    const RANKS: bool = true;
}

pub struct Std(BTreeMap<Place, Name>);

impl Order for Std {
    fn new() -> Self {
        Self(BTreeMap::new())
    }

    fn insert(&mut self, place: Place, name: Name) {
        self.0.insert(place, name);
    }

    fn remove(&mut self, place: Place) {
        self.0.remove(&place);
    }

    fn rank(&self, place: Place) -> usize {
        self.0.range(..place).count()
    }

    fn first(&self, count: usize) -> u64 {
        self.0.iter().take(count).map(|(_, name)| u64::from(name[0])).sum()
    }

    const RANKS: bool = false;
}

pub struct Board<O> {
    changes: u64,
    places: HashMap<Name, Place>,
    order: O,
}

impl<O: Order> Side for Board<O> {
    type Update = (Name, i64);
    type Query = Name;

    fn new() -> Self {
        Self { changes: 0, places: HashMap::new(), order: O::new() }
    }

    fn update(name: Name, by: i64) -> (Name, i64) {
        (name, by)
    }

    fn query(name: Name) -> Name {
        name
    }

    fn add(&mut self, updates: &[(Name, i64)]) {
        for (name, by) in updates {
            self.changes += 1;
            let place = self.places.entry(*name).or_default();
            if place.1 != 0 {
                self.order.remove(*place);
            }
            *place = (place.0 - by, self.changes);
            self.order.insert(*place, *name);
            // The rank is not computed, because that would be slow for one of them.
            black_box(&place);
        }
    }

    fn rank(&mut self, name: &Name) -> u64 {
        self.order.rank(self.places[name]) as u64 + 1
    }

    fn top(&mut self) -> u64 {
        self.order.first(100)
    }

    fn capture(&mut self) -> Option<Duration> {
        None
    }

    const RANKS: bool = O::RANKS;
}
