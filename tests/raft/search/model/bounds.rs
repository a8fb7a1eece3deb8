//! The bounds that keep a configuration finite.

/// Events whose number is bounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    Election,
    Heartbeat,
    Proposal,
    Crash,
    Duplicate,
    Read,
    Change,
    Transfer,
    Cut,
    QuorumLoss,
    DiskHang,
}

impl Cost {
    pub const ALL: [Self; Self::COUNT] = [
        Self::Election,
        Self::Heartbeat,
        Self::Proposal,
        Self::Crash,
        Self::Duplicate,
        Self::Read,
        Self::Change,
        Self::Transfer,
        Self::Cut,
        Self::QuorumLoss,
        Self::DiskHang,
    ];
    pub const COUNT: usize = 11;
}

/// The bounds of one configuration. The search tries every order of events within them.
#[derive(Clone, Debug)]
pub struct Bounds {
    /// The highest term of any node.
    pub term: u64,
    /// The highest number of messages in the network. Any message may be dropped at any time.
    pub messages: usize,
    counts: [u8; Cost::COUNT],
}

impl Bounds {
    pub const fn new(term: u64, messages: usize) -> Self {
        Self { term, messages, counts: [0; Cost::COUNT] }
    }

    /// Allows `cost` to happen `count` times, at most 15, on all nodes together.
    pub const fn with_limit(mut self, cost: Cost, count: u8) -> Self {
        assert!(count < 16, "four bits for each");
        self.counts[cost as usize] = count;
        self
    }

    pub const fn limit(&self, cost: Cost) -> u8 {
        self.counts[cost as usize]
    }

    /// Sets other bounds, as in `messages=4 proposal=2`.
    pub fn apply_overrides(&mut self, others: &str) -> Result<(), String> {
        for other in others.split_whitespace() {
            let (name, value) = other.split_once('=').ok_or("a bound is name=number")?;
            let value: u8 = value.parse().map_err(|_| format!("{value} is no number"))?;
            let cost = Cost::ALL.iter().find(|cost| format!("{cost:?}").to_lowercase() == name);
            match (name, cost) {
                ("term", _) => self.term = value.into(),
                ("messages", _) => self.messages = value.into(),
                (_, Some(&cost)) if value < 16 => self.counts[cost as usize] = value,
                _ => return Err(format!("{other}: term, messages, or one of {:?}", Cost::ALL)),
            }
        }
        Ok(())
    }
}

/// The number of events of each kind so far, four bits for each. It is a part of every state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventCounts(pub u64);

impl EventCounts {
    pub const fn count(self, cost: Cost) -> u8 {
        (self.0 >> (4 * cost as u32)) as u8 & 15
    }

    /// Counts one more event, if that is within bounds.
    pub fn try_increment(self, cost: Cost, bounds: &Bounds) -> Option<Self> {
        (self.count(cost) < bounds.limit(cost)).then(|| Self(self.0 + (1 << (4 * cost as u32))))
    }
}
