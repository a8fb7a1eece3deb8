//! The states of a whole cluster, and the successors of each.
//!
//! A state is a row of numbers: each site, the history, the counts of bounded events, and each
//! message in the network. The effect of an event on a site is computed once (see `site.rs`).

use std::collections::{HashMap, HashSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use raft_core::{Config, Envelope, Membership, Origin, RoleKind, Term};

use super::action::{Action, Delivery, is_obsolete};
use super::bounds::{Bounds, Cost, EventCounts};
use super::effects::{Coverage, Effects};
use super::ghost::{Ghost, check_pairwise_invariants};
use super::interned::{FastHash, Interned};
use super::rows::{Row, Rows};
use super::site::Site;

/// The nodes of a cluster and the bounds of its search.
#[derive(Clone)]
pub struct Scope {
    pub nodes: Vec<Config>,
    pub members: Membership,
    /// Nodes whose writes take time. The other nodes finish writes at once.
    pub slow: Vec<bool>,
    /// The target of a membership change.
    pub target: Option<Membership>,
    pub bounds: Bounds,
    /// Whether nodes learn from which directory a message comes.
    pub tells_origin: bool,
}

/// The effect of an event on a site.
pub(super) struct Outcome {
    pub(super) site: u32,
    pub(super) sends: Box<[u32]>,
    /// Set if the effects matter to the history.
    effects: Option<Box<Effects>>,
    seen: u64,
}

/// An event that can happen to a site without a message.
pub(super) struct LocalEvent {
    pub(super) act: Action,
    pub(super) cost: Option<Cost>,
    pub(super) outcome: u32,
}

/// A message, and the place of its receiver.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct RoutedMessage {
    origin: Origin,
    envelope: Envelope,
    pub(super) to: usize,
}

impl RoutedMessage {
    fn to_action(&self) -> Action {
        Action::Deliver(self.origin, self.envelope.clone())
    }
}

/// Often used properties of a site.
#[derive(Clone, Copy)]
struct SiteSummary {
    role: RoleKind,
    term: Term,
    /// The term in the hard state on its disk.
    disk_term: Term,
}

/// The event that led to a state.
#[derive(Clone, Copy, Debug)]
pub enum Move {
    /// A message, given by its number.
    Mail { carried: Delivery, mail: u32 },
    /// An event at the node at this place, given by its place on the menu of the site.
    Item { node: u8, item: u16 },
}

/// All results so far.
pub struct Model {
    pub scope: Scope,
    pub(super) sites: Interned<u128, Site>,
    glances: Vec<SiteSummary>,
    pub(super) menus: Vec<Option<Rc<[LocalEvent]>>>,
    pub(super) mails: Interned<RoutedMessage, RoutedMessage>,
    ghosts: Interned<Ghost, Ghost>,
    pub(super) outcomes: Vec<Result<Outcome, String>>,
    deliveries: HashMap<(u32, u32), u32, FastHash>,
    checked: HashSet<(u32, u32), FastHash>,
    /// The kinds of events that were seen, as bits of `Coverage`.
    pub seen: u64,
    scratch: Vec<u32>,
    /// Sites that were equated with the site of this number, as many as wanted.
    twins: Vec<(u32, Site)>,
    pub twins_wanted: usize,
}

impl Model {
    pub fn new(scope: Scope) -> Self {
        Self {
            scope,
            sites: Interned::new(),
            glances: Vec::new(),
            menus: Vec::new(),
            mails: Interned::new(),
            ghosts: Interned::new(),
            outcomes: Vec::new(),
            deliveries: HashMap::default(),
            checked: HashSet::default(),
            seen: 0,
            scratch: Vec::new(),
            twins: Vec::new(),
            twins_wanted: 0,
        }
    }

    pub fn node_count(&self) -> usize {
        self.scope.nodes.len()
    }

    /// The numbers of sites, messages and steps of single nodes.
    pub fn table_sizes(&self) -> [usize; 3] {
        [self.sites.values.len(), self.mails.values.len(), self.outcomes.len()]
    }

    /// All nodes before their first start.
    pub fn initial_state(&mut self) -> Vec<u32> {
        let scope = self.scope.clone();
        let mut row = Vec::new();
        for (config, slow) in scope.nodes.into_iter().zip(scope.slow) {
            let site = Site::new(config, scope.members.clone(), !slow);
            row.push(self.intern_node_state(site));
        }
        row.push(self.ghosts.intern(Ghost::default(), Ghost::default).0);
        row.extend([0, 0]);
        row
    }

    /// Removes the node at this place for good, and starts another one under its number.
    pub fn replace_node(
        &mut self,
        row: &Row,
        node: usize,
        config: Config,
        told: Membership,
    ) -> Vec<u32> {
        let mut row = row.to_vec();
        row[node] = self.intern_node_state(Site::new(config, told, true));
        row
    }

    fn intern_node_state(&mut self, site: Site) -> u32 {
        let (role, term) = site.node.role();
        let glance = SiteSummary { role, term, disk_term: site.disk.hard_state.term };
        let twin = (self.twins.len() < self.twins_wanted).then(|| site.clone());
        let (number, new) = self.sites.intern(site.fingerprint(), || site);
        self.twins.extend(twin.filter(|_| !new).map(|twin| (number, twin)));
        if new {
            self.glances.push(glance);
            self.menus.push(None);
        }
        number
    }

    pub fn node_state_at(&self, row: &Row, node: usize) -> &Site {
        &self.sites.values[row[node] as usize]
    }

    /// A copy of the message for each node with the receiver's number.
    fn intern_message(&mut self, origin: Origin, envelope: &Envelope) -> Vec<u32> {
        let nodes = self.scope.nodes.iter().enumerate().filter(|(_, it)| it.id == envelope.to);
        let copies = nodes.map(|(to, _)| RoutedMessage { origin, envelope: envelope.clone(), to });
        copies.map(|mail| self.mails.intern(mail.clone(), || mail).0).collect()
    }

    pub fn envelope(&self, mail: u32) -> &Envelope {
        &self.mails.values[mail as usize].envelope
    }

    /// Computes the effect of an event on a site. A panic counts as a broken invariant.
    pub(super) fn compute_outcome(&mut self, site: u32, act: &Action) -> u32 {
        let before = &self.sites.values[site as usize];
        let result = catch_unwind(AssertUnwindSafe(|| before.after_action(act)));
        let outcome = match result {
            Ok(Ok((after, mut effects))) => {
                let sends = std::mem::take(&mut effects.sends);
                // The rest would multiply the states, and its guards could hide a broken rule of Raft.
                let Origin { directory, cluster, .. } = after.node.origin();
                let origin = self.scope.tells_origin.then(|| Origin::new(directory, cluster));
                let sends = sends
                    .iter()
                    .flat_map(|it| self.intern_message(origin.unwrap_or_default(), it))
                    .collect();
                let (site, seen) = (self.intern_node_state(after), effects.seen);
                let matters = !Ghost::is_unaffected_by(&effects);
                effects.events.clear();
                let effects = matters.then(|| Box::new(effects));
                Ok(Outcome { site, sends, effects, seen })
            }
            Ok(Err(broken)) => Err(broken),
            Err(panic) => Err(panic_message(&*panic)),
        };
        self.outcomes.push(outcome);
        u32::try_from(self.outcomes.len() - 1).expect("fewer than four billion steps")
    }

    pub(super) fn delivery_outcome(&mut self, site: u32, mail: u32) -> u32 {
        if let Some(&outcome) = self.deliveries.get(&(site, mail)) {
            return outcome;
        }
        let act = self.mails.values[mail as usize].to_action();
        let outcome = self.compute_outcome(site, &act);
        self.deliveries.insert((site, mail), outcome);
        outcome
    }

    /// Whether this step has no effect at all.
    pub(super) fn is_no_op(&self, site: u32, outcome: u32) -> bool {
        match &self.outcomes[outcome as usize] {
            Ok(it) => it.site == site && it.sends.is_empty() && it.effects.is_none(),
            Err(_) => false,
        }
    }

    /// Writes all successors of `row` into `rows` and `moves`. An error is a broken invariant, with
    /// the event that broke it.
    pub fn expand(
        &mut self,
        row: &Row,
        rows: &mut Rows,
        moves: &mut Vec<Move>,
    ) -> Result<(), (Move, String)> {
        let size = self.node_count();
        let spent = self.event_counts(row);
        for place in size + 3..row.len() {
            let mail = row[place];
            if place > size + 3 && row[place - 1] == mail {
                continue; // This is a copy of the last message.
            }
            let node = self.mails.values[mail as usize].to;
            let dropped = Move::Mail { carried: Delivery::Dropped, mail };
            self.scratch.clear();
            self.scratch.extend_from_slice(row);
            self.scratch.remove(place);
            rows.push(&self.scratch);
            moves.push(dropped);
            let outcome = self.delivery_outcome(row[node], mail);
            if self.is_no_op(row[node], outcome) {
                continue;
            }
            let by = Move::Mail { carried: Delivery::Delivered, mail };
            self.push_successors(row, node, outcome, Some(place), spent, by, rows, moves)?;
            if let Some(spent) = spent.try_increment(Cost::Duplicate, &self.scope.bounds) {
                let by = Move::Mail { carried: Delivery::Duplicated, mail };
                let before = rows.count;
                self.push_successors(row, node, outcome, None, spent, by, rows, moves)?;
                // The message may answer a request that this step has ended.
                if rows.count > before && self.scratch[size + 3..].contains(&mail) {
                    self.seen |= Coverage::Duplicated.bit();
                }
            }
        }
        for node in 0..size {
            self.expand_local_events(row, node, spent, rows, moves)?;
        }
        Ok(())
    }

    fn expand_local_events(
        &mut self,
        row: &Row,
        node: usize,
        spent: EventCounts,
        rows: &mut Rows,
        moves: &mut Vec<Move>,
    ) -> Result<(), (Move, String)> {
        for (place, item) in self.local_events(row[node]).iter().enumerate() {
            let bounds = &self.scope.bounds;
            let after = item.cost.map_or(Some(spent), |cost| spent.try_increment(cost, bounds));
            let Some(after) = after else { continue };
            // Commands are proposed in a fixed order, because their content does not matter.
            if let Action::Propose(command) = item.act
                && command != b'a' + spent.count(Cost::Proposal)
            {
                continue;
            }
            let (node8, item16) = (node as u8, u16::try_from(place).expect("a short menu"));
            let by = Move::Item { node: node8, item: item16 };
            self.push_successors(row, node, item.outcome, None, after, by, rows, moves)?;
        }
        Ok(())
    }

    pub(super) fn event_counts(&self, row: &Row) -> EventCounts {
        let size = self.node_count();
        EventCounts(u64::from(row[size + 1]) | u64::from(row[size + 2]) << 32)
    }

    /// Adds the states after a step of one node, if they are within bounds. The message at `place`
    /// is removed. If there is no room for all messages of the step, some are lost at once, and
    /// every choice gives a state.
    #[expect(clippy::too_many_arguments, reason = "the parts of a step, from one caller's loop")]
    pub(super) fn push_successors(
        &mut self,
        row: &Row,
        node: usize,
        outcome: u32,
        place: Option<usize>,
        spent: EventCounts,
        by: Move,
        rows: &mut Rows,
        moves: &mut Vec<Move>,
    ) -> Result<(), (Move, String)> {
        let size = self.node_count();
        let step = match &self.outcomes[outcome as usize] {
            Ok(step) => step,
            Err(broken) => return Err((by, broken.clone())),
        };
        if self.glances[step.site as usize].term.0 > self.scope.bounds.term {
            return Ok(());
        }
        let next = &mut self.scratch;
        next.clear();
        next.extend_from_slice(&row[..size + 1]);
        next[node] = step.site;
        next.extend([spent.0 as u32, (spent.0 >> 32) as u32]);
        let dead = |sites: &[u32], mail: u32| {
            let RoutedMessage { envelope, to, .. } = &self.mails.values[mail as usize];
            let SiteSummary { role, disk_term, .. } = self.glances[sites[*to] as usize];
            is_obsolete(envelope, role, disk_term)
        };
        let stays = row.iter().enumerate().skip(size + 3);
        for (_, &mail) in stays.filter(|(at, _)| Some(*at) != place) {
            if !dead(&next[..size], mail) {
                next.push(mail);
            }
        }
        let kept = next.len();
        for &mail in &step.sends {
            if !dead(&next[..size], mail) {
                next.push(mail);
            }
        }
        if let Some(effects) = &step.effects {
            let sites: Vec<&Site> =
                next[..size].iter().map(|&site| &self.sites.values[site as usize]).collect();
            let ghost = &self.ghosts.values[row[size] as usize];
            let id = self.scope.nodes[node].id;
            let ghost = ghost.after_step(id, effects, &sites).map_err(|broken| (by, broken))?;
            next[size] = self.ghosts.intern(ghost.clone(), || ghost).0;
        }
        self.seen |= step.seen;
        let room = self.scope.bounds.messages.saturating_sub(kept - (size + 3));
        if next.len() - kept <= room {
            next[size + 3..].sort_unstable();
            rows.push(next);
            moves.push(by);
            return Ok(());
        }
        let sends = next.split_off(kept);
        for way in 0..1u64 << sends.len() {
            if way.count_ones() as usize == room {
                let goes = |at: &usize| way >> at & 1 == 1;
                next.truncate(kept);
                next.extend((0..sends.len()).filter(goes).map(|at| sends[at]));
                let mut row = next.clone();
                row[size + 3..].sort_unstable();
                rows.push(&row);
                moves.push(by);
            }
        }
        Ok(())
    }

    /// Checks the invariants of a state, except those that were checked in another state with the
    /// same parts.
    pub fn check_invariants(&mut self, row: &Row) -> Result<(), String> {
        let size = self.node_count();
        let mut leaders = 0;
        for a in 0..size {
            leaders += usize::from(self.glances[row[a] as usize].role == RoleKind::Leader);
            // Histories and sites have separate numbers, which the highest bit distinguishes.
            if self.checked.insert((row[a], row[size] | 1 << 31)) {
                let ghost = &self.ghosts.values[row[size] as usize];
                ghost.check_node_invariants(&self.sites.values[row[a] as usize])?;
            }
            for b in a + 1..size {
                if self.checked.insert((row[a], row[b])) {
                    check_pairwise_invariants(
                        self.node_state_at(row, a),
                        self.node_state_at(row, b),
                    )?;
                }
            }
        }
        if leaders > 1 {
            self.seen |= Coverage::TwoLeaders.bit();
        }
        Ok(())
    }

    /// Compares sites that were equated although they were reached in different ways: both must
    /// react in the same way to every known message and every other event. Returns how many were
    /// compared, and how many of those differ in irrelevant details.
    pub fn check_merged_node_states(&self) -> (usize, usize) {
        let mut differ = 0;
        for (number, twin) in &self.twins {
            let site = &self.sites.values[*number as usize];
            differ += usize::from(format!("{:?}", site.node) != format!("{:?}", twin.node));
            let mut acts: Vec<Action> =
                self.enabled_actions(site).into_iter().map(|(act, _)| act).collect();
            let mails = self.mails.values.iter().filter(|it| it.envelope.to == site.id());
            acts.extend(mails.map(RoutedMessage::to_action));
            for act in acts {
                let done = |site: &Site| {
                    // Some of these messages can never arrive here and break an invariant. Then
                    // both sites must break it.
                    site.after_action(&act).map(|(after, effects)| {
                        let Effects { sends, elected, committed, committed_by, .. } = effects;
                        let Effects { read_begun, reads, fates, restarted, torn, seen, .. } =
                            effects;
                        let told = (elected, committed, committed_by, read_begun, reads, fates);
                        (after.fingerprint(), sends, told, restarted, torn, seen)
                    })
                };
                assert_eq!(done(site), done(twin), "{}", act.to_script_command(site.id()));
            }
        }
        (self.twins.len(), differ)
    }
}

/// The message of a panic.
fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
    format!("panic: {}", text.unwrap_or_default())
}
