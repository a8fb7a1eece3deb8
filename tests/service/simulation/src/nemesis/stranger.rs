//! The fault in which another web server takes the address of a node.

use std::rc::Rc;
use std::time::Duration;

use super::Nemesis;
use crate::cluster::Cluster;
use crate::kinds::Kind;
use crate::server::Server;
use crate::site::RunContext;
use crate::web_server;

/// It counts among the servers, so that none of them boots at the address that it has taken. It needs
/// no address of its own, and so is at home where no server is.
pub(super) fn add_web_server(site: &RunContext) -> Rc<Server> {
    let machine = site.world.machine_at("web", site.observer.ip());
    let server = Server::new(machine, 0, "web".to_owned(), Duration::from_millis(2));
    site.servers.borrow_mut().push(Rc::clone(&server));
    server
}

impl Nemesis {
    pub(super) fn give_address_to_web_server(&mut self, victim: &Rc<Server>, cluster: &Cluster) {
        let (site, web, node) = (&self.site, Rc::clone(&self.web_server), Rc::clone(victim));
        if web.machine.is_on() {
            return;
        }
        // Either its connections close, or they go silent.
        if site.one_in(2) {
            node.machine.kill();
        }
        node.machine.power_off();
        node.holds.update(|count| count + 1);
        node.impostors.update(|count| count + 1);
        web.machine.move_to(node.home.get());
        if web.claim_address(&site.servers.borrow()) {
            let answer = site.pick(&web_server::ANSWERS).unwrap_or_default();
            tracing::info!("a web server gets the address of {node}, and answers {answer}");
            let balancers = cluster.balancers.borrow().iter().map(|it| it.home.get()).collect();
            drop(web.machine.spawn(web_server::serve(answer, balancers)));
        }
        self.begin_fault(Kind::WebServerAnswers, Some(victim), move || {
            web.machine.move_to(web.home.get());
            node.holds.update(|count| count - 1);
            node.impostors.update(|count| count - 1);
        });
    }
}
