//! The real servers and the real balancer on simulated machines.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use mini_leaderboard::http::{self, IDEMPOTENCY_KEY, Request};
use mini_leaderboard::{api, balancer, state::Leaderboard};
use raft_grpc::{Consistency, ExactlyOnce, StateMachine, net::Listener, typed::Typed};
use raft_testkit::{Link, Machine, SimCluster, World};
use serde_json::{Value, json};

use crate::{ask, assert_counted_once, vote, vote_for};

const PORT: u16 = 8000;

type Board = Typed<Leaderboard>;

struct Site {
    cluster: SimCluster<Board>,
    front: Machine,
    balancer: SocketAddr,
    client: Machine,
}

impl Site {
    async fn start(world: &World) -> Self {
        Self::start_with(world, Board::default).await
    }

    async fn start_with(world: &World, board: fn() -> Board) -> Self {
        let listen = || async { Listener::bind(([0; 4], PORT).into()).await.unwrap() };
        let cluster = SimCluster::start(world, 3, move |_| board());
        cluster.spawn_at_boot(move |node| async move { api::serve(listen().await, node).await });
        let address = |id| SocketAddr::new(cluster.machine(id).ip(), PORT);
        let nodes = cluster.members().into_iter().map(address).collect();
        let front = world.machine("balancer");
        front.spawn(async move { balancer::serve(listen().await, nodes).await });
        cluster.leader().await;
        Self {
            cluster,
            balancer: (front.ip(), PORT).into(),
            front,
            client: world.machine("client"),
        }
    }

    async fn ask(&self, request: Request) -> (u16, Value) {
        self.client.spawn(ask(self.balancer, request)).await.unwrap()
    }
}

/// With the ids and the answers, which the nodes must agree on too.
fn snapshot(board: &Board) -> Vec<u8> {
    let mut bytes = Vec::new();
    board.snapshot().write(&mut bytes).unwrap();
    bytes
}

/// A board without room for ids, so that an id is too old as soon as it has counted.
fn forgetful_board() -> Board {
    // The ids follow the first two bytes of a snapshot.
    let empty = snapshot(&Board::default());
    let (head, mut rest) = empty.split_at(2);
    ExactlyOnce::read_from(&mut rest).unwrap();
    let mut bytes = head.to_vec();
    ExactlyOnce::with_limits(0, 0).write_to(&mut bytes).unwrap();
    bytes.extend(rest);
    Board::default().restore(&mut &bytes[..]).unwrap()
}

/// `MINI_SEEDS` sets the number of runs, and `FIRST_SEED` the seed of the first.
#[test]
fn votes_under_random_faults_count_once() {
    let number = |name| std::env::var(name).map_or(1, |it| it.parse::<u64>().unwrap());
    let (first, count) = (number("FIRST_SEED"), number("MINI_SEEDS"));
    assert!(count > 0, "MINI_SEEDS=0 would test nothing");
    for seed in first..first + count {
        World::run(seed, async |world| {
            let Site { cluster, balancer, client, .. } = Site::start(&world).await;
            let acknowledged = RefCell::new(BTreeSet::new());
            let view = |board: &Board| (Leaderboard::clone(board), snapshot(board));
            let run = cluster.run_with_faults(Duration::from_secs(4), view, async |_| {
                let player = world.random().to_string();
                let vote = async move { vote_for(balancer, &player).await.then_some(player) };
                let counted = client.spawn(vote).await.unwrap();
                acknowledged.borrow_mut().extend(counted);
            });
            run.await;
            client.spawn(assert_counted_once(balancer, acknowledged.take())).await.unwrap();
        });
    }
}

#[test]
fn vote_whose_leader_dies_meanwhile_counts_once() {
    World::run(1, async |world| {
        let site = Site::start(&world).await;
        for round in 1..=12 {
            let leader = site.cluster.leader().await;
            let answer = site.client.spawn(ask(site.balancer, vote("player=ann&score=1")));
            world.sleep(Duration::from_millis(3 * round)).await;
            site.cluster.restart(leader);
            assert_eq!(answer.await.unwrap(), (200, json!({ "player": "ann", "score": round })));
        }
    });
}

#[test]
fn vote_whose_answers_are_all_lost_can_be_repeated_with_its_id() {
    World::run(1, async |world| {
        let site = Site::start(&world).await;
        let leader = site.cluster.leader().await;
        let first = site.client.spawn(http::send(site.balancer, vote("player=ann&score=1")));
        // The vote has reached a node, and no answer will come back.
        world
            .next_fact(|_, fact| {
                matches!(fact.downcast_ref(), Some(raft_grpc::Fact::Proposed(_))).then_some(())
            })
            .await;
        for id in site.cluster.members() {
            world.set_link(&site.cluster.machine(id), &site.front, Link::CUT);
        }
        let first = first.await.unwrap().unwrap();
        assert_eq!(first.status(), 504);
        let counted = site.cluster.query(leader, Consistency::Linearizable, |it| it.row("ann"));
        assert!(counted.await.unwrap().is_some());

        world.heal();
        let mut again = vote("player=ann&score=1");
        again.headers_mut().insert(IDEMPOTENCY_KEY, first.headers()[IDEMPOTENCY_KEY].clone());
        assert_eq!(site.ask(again).await, (200, json!({ "player": "ann", "score": 1 })));
    });
}

#[test]
fn vote_too_old_at_balancers_retry_is_told_as_perhaps_counted() {
    World::run(1, async |world| {
        let site = Site::start_with(&world, forgetful_board).await;
        world.sleep(Duration::from_millis(200)).await; // Until the first entries are applied.
        // A reader keeps the leader from applying, so the vote outlasts the balancer's attempt.
        let reader = site.cluster.with_handle(site.cluster.leader().await, async |node| {
            let _state = node.read(raft_grpc::Consistency::Stale).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1500)).await;
        });
        let mut once = vote("player=ann&score=1");
        once.headers_mut().insert(IDEMPOTENCY_KEY, "0-0000000000000001".parse().unwrap());
        let (_, (status, said)) = tokio::join!(reader, site.ask(once));
        assert!(status == 409 && said.to_string().contains("the vote may have counted"), "{said}");
        assert_eq!(site.ask(http::get("/player_rankings?player=ann")).await.1["score"], 1);
    });
}

#[test]
fn vote_that_overflows_or_has_foreign_id_is_conflict_and_adds_nothing() {
    World::run(1, async |world| {
        let site = Site::start(&world).await;
        assert_eq!(site.ask(vote("player=ann&score=1")).await.0, 200);
        let overflow = site.ask(vote(&format!("player=ann&score={}", u64::MAX))).await;
        assert_eq!(overflow, (409, json!({ "error": "the score would be too large" })));

        let mut foreign = vote("player=ann&score=1");
        foreign.headers_mut().insert(IDEMPOTENCY_KEY, "999-0000000000000001".parse().unwrap());
        let ahead = "the command's id is ahead of the log: take its index from this Raft group";
        assert_eq!(site.ask(foreign).await, (409, json!({ "error": ahead })));
        assert_eq!(site.ask(http::get("/player_rankings?player=ann")).await.1["score"], 1);
    });
}

#[test]
fn dead_node_delays_only_one_request() {
    World::run(1, async |world| {
        let site = Site::start(&world).await;
        let leader = site.cluster.leader().await;
        site.cluster.crash(site.cluster.members().into_iter().find(|&id| id != leader).unwrap());
        let begin = world.now();
        for _ in 0..12 {
            assert_eq!(site.ask(http::get("/top_n_scores")).await.0, 200);
        }
        assert_eq!((world.now() - begin).as_secs(), 1);
    });
}

#[test]
fn routes_rank_players_and_refuse_bad_input() {
    World::run(1, async |world| {
        let site = Site::start(&world).await;
        for form in ["player=bob&score=5", "player=Zo%C3%AB+B&score=7", "player=ann&score=5"] {
            assert_eq!(site.ask(vote(form)).await.0, 200);
        }
        let long = format!("score=1&player={}", "x".repeat(65));
        for form in ["", "player=ann", "player=ann&score=-1", "player=&score=1", &long] {
            assert_eq!(site.ask(vote(form)).await.0, 400, "{form}");
        }
        let row = |rank, player, score| json!({ "rank": rank, "player": player, "score": score });
        let get = async |path| site.ask(http::get(path)).await;
        assert_eq!(get("/top_n_scores?n=2").await.1, json!([row(1, "Zoë B", 7), row(2, "ann", 5)]));
        assert_eq!(get("/player_rankings?player=bob").await.1, row(3, "bob", 5));
        assert_eq!(get("/player_rankings?player=eve").await.0, 404);
        assert_eq!(get("/top_n_scores?n=x").await.0, 400);
    });
}
