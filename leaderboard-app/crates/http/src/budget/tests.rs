use std::convert::Infallible;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use proptest::prelude::*;
use tokio::time::{Instant, advance};

use super::AnswerKind::{File, Read, Write};
use super::pool::STALL;
use super::*;
use crate::body::Body;

const MIB: usize = 1 << 20;

/// It has 16 MiB for long answers.
fn budget() -> AnswerBudget {
    AnswerBudget::default()
}

fn hold(budget: &AnswerBudget, bytes: usize, kind: AnswerKind) -> Body {
    budget.hold(vec![7; bytes].into(), usize::MAX, kind)
}

/// Whether the body has so many more pieces.
fn read_pieces(body: &mut Body, count: usize) -> bool {
    (0..count).all(|_| matches!(body.frame().now_or_never(), Some(Some(Ok(_)))))
}

#[tokio::test(start_paused = true)]
async fn full_pool_refuses_only_its_own_kind() {
    let kinds = [(MIB, Read), (32 << 10, Read), (MIB, Write), (MIB, File)];
    for full in kinds {
        let budget = budget();
        let admits = |(bytes, kind)| match kind {
            Write => budget.admits_heavy_write(),
            Read | File => budget.admits_answer(bytes, kind),
        };
        let mut held = Vec::new();
        while admits(full) {
            held.push(hold(&budget, full.0, full.1));
        }
        assert_eq!(kinds.map(admits), kinds.map(|kind| kind != full));
        assert!(budget.admits_answer(16 << 10, Read));
        held.pop();
        assert!(admits(full));
    }
}

#[tokio::test(start_paused = true)]
async fn full_pool_cuts_off_stalled_readers_down_to_half_and_no_other() {
    let budget = budget();
    let mut bodies = Vec::from_iter((0..16).map(|_| hold(&budget, MIB, Read)));
    advance(STALL / 2).await;
    assert!(read_pieces(&mut bodies[0], 4));
    assert!(read_pieces(&mut bodies[1], 3), "too little to count");
    let begun = Instant::now();
    budget.long_answers().wait_for_room().await;
    assert_eq!(begun.elapsed(), STALL / 2);
    let is_cut = bodies.iter_mut().map(|body| !read_pieces(body, 1));
    assert!(is_cut.eq((0..16).map(|at| (1..=8).contains(&at))));
}

#[tokio::test(start_paused = true)]
async fn answers_that_nobody_may_refuse_cut_off_stalled_ones() {
    let budget = budget();
    let mut first = hold(&budget, 4 * MIB, Write);
    advance(STALL).await;
    let second = hold(&budget, MIB, Write);
    assert!(!read_pieces(&mut first, 1));
    assert_eq!(second.collect().await.unwrap().to_bytes().len(), MIB);
}

#[tokio::test(start_paused = true)]
async fn viewer_counts_only_while_a_large_message_waits_and_then_can_be_cut_off() {
    let budget = budget();
    let viewer = |bytes| {
        let first = stream::iter([Ok::<_, Infallible>(Bytes::from(vec![7; bytes]))]);
        budget.hold_events(Body::from_stream(first.chain(stream::pending())))
    };
    let (mut idle, mut stalled) = (viewer(32 << 10), viewer(16 * MIB));
    assert!(read_pieces(&mut idle, 2) && read_pieces(&mut stalled, 1));
    assert_eq!(budget.long_answers().bytes(), 16 * MIB);
    advance(STALL).await;
    assert!(budget.admits_answer(MIB, Read));
    assert!(stalled.frame().await.unwrap().is_err());
    assert!(idle.frame().now_or_never().is_none());
}

#[tokio::test]
async fn metered_body_counts_until_its_lease_is_dropped() {
    let bodies = BodyBudget::new(4 * MIB);
    let read = async |bytes| {
        let mut body = Body::from(vec![0; bytes]);
        let lease = bodies.meter(&mut body);
        assert_eq!(body.size_hint().exact(), Some(bytes as u64));
        body.collect().await.map(|_| lease)
    };
    let first = read(2 * MIB).await.unwrap();
    assert!(read(2 * MIB).await.is_err_and(|error| error.is::<NoRoomForBody>()));
    drop(first);
    let _all = read(3 * MIB).await.unwrap();
    assert!(BodyLease::new(bodies.clone()).try_grow(8 << 10, 0).is_ok(), "room for single scores");
}

#[tokio::test(start_paused = true)]
async fn large_body_that_has_begun_can_finish_but_reserves_only_for_a_moment() {
    let bodies = BodyBudget::new(4 * MIB);
    let begin = || {
        let mut lease = BodyLease::new(bodies.clone());
        lease.try_grow(MIB / 64, (MIB - MIB / 64) as u64).map(|()| lease)
    };
    let mut begun = [(); 3].map(|()| begin().unwrap());
    assert!(begin().is_err());
    assert!(begun[0].try_grow(MIB - MIB / 64, 0).is_ok());
    advance(STALL).await;
    for lease in &mut begun {
        lease.poll_reservation(&mut Context::from_waker(Waker::noop()));
    }
    let (_fits, refused) = (begin().unwrap(), begin());
    assert!(refused.is_err(), "received bytes still count");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    /// Whatever clients do: the pool is exceeded by one answer at most, an answer is whole or fails, and
    /// all bytes come back.
    #[test]
    fn admitted_answers_stay_within_the_pool_and_all_come_back(
        steps in prop::collection::vec((0..6_u8, any::<prop::sample::Index>()), 1..80),
    ) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
            let (budget, mut bodies) = (budget(), Vec::new());
            let page = Bytes::from(vec![0; 5 * MIB]);
            for (step, which) in steps {
                let bytes = MIB + which.index(4 * MIB);
                match step {
                    0..3 if budget.admits_answer(bytes, Read) => {
                        bodies.push(budget.hold(page.slice(..bytes).into(), usize::MAX, Read));
                    }
                    3 => advance(Duration::from_millis(400)).await,
                    4 if !bodies.is_empty() => _ = read_pieces(which.get_mut(&mut bodies), 5),
                    5 if !bodies.is_empty() => {
                        let body = bodies.swap_remove(which.index(bodies.len()));
                        let left = body.size_hint().exact().unwrap() as usize;
                        let rest = body.collect().await.map(|it| it.to_bytes().len());
                        assert_eq!(rest.unwrap_or(left), left);
                    }
                    _ => {}
                }
                assert!(budget.long_answers().bytes() < 21 * MIB);
            }
            drop(bodies);
            assert!(budget.long_answers().bytes() == 0 && page.is_unique());
        });
    }
}
