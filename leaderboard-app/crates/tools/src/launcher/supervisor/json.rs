//! The lines of `--output json`: one after the start, and one in answer to each command.

use std::io::{self, Write as _};

use serde_json::{Value, json};

use super::super::plan::Member;
use super::{Launcher, connect_address};

impl Launcher<'_> {
    /// Answers the commands so far, unless a process has yet to end. So a program that has read the
    /// answer to `kill` knows that the process is gone.
    pub(super) fn answer_commands(&mut self) {
        if self.dying.is_empty() {
            for outcome in std::mem::take(&mut self.unanswered) {
                self.print_json(outcome.err().as_deref());
            }
        }
    }

    pub(super) fn print_json(&self, refused: Option<&str>) {
        let pid = |member: Member| self.running.get(&member).map(|process| process.pid);
        let node = |id: u16| {
            let (http, raft) = (self.plan.http_address(id), self.plan.raft_address(id));
            json!({ "id": id, "http": http, "raft": raft, "pid": pid(Member::Node(id)) })
        };
        let nodes: Vec<Value> = self.plan.node_ids().map(node).collect();
        let http = connect_address(self.plan.balancer_address());
        let balancer = json!({ "http": http, "pid": pid(Member::Balancer) });
        let load = self.load.stats();
        let line =
            json!({ "balancer": balancer, "nodes": nodes, "load": load, "refused": refused });
        // If the reader has gone, the end of the input stops the cluster.
        let _ = writeln!(io::stdout(), "{line}");
    }
}
