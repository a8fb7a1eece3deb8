use std::collections::HashSet;

use super::*;

/// Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_mins(1);

#[test]
fn jobs_of_many_queues_keep_their_order_on_few_threads() {
    let (pool, (done, results)) = (Pool::fixed("test", 3).unwrap(), mpsc::channel());
    let queue = |number: usize| {
        let done = done.clone();
        pool.queue(move |job: usize| {
            done.send((number, job, std::thread::current().id())).unwrap();
            ControlFlow::Continue(())
        })
    };
    let queues: Vec<_> = (0..100).map(queue).collect();
    (0..50).for_each(|job| queues.iter().for_each(|queue| queue.push(job)));
    queues.into_iter().for_each(JobQueue::finish);
    let (mut next, mut threads) = ([0; 100], HashSet::new());
    for (number, job, thread) in results.try_iter() {
        assert_eq!(job, next[number]);
        next[number] += 1;
        threads.insert(thread);
    }
    assert_eq!(next, [50; 100]);
    assert!(threads.len() <= 3, "{threads:?}");
}

#[test]
fn elastic_pool_with_hung_workers_runs_the_others() {
    let (pool, (done, results)) = (Pool::elastic("test", 1).unwrap(), mpsc::channel());
    let hang = |_| {
        let (release, released) = mpsc::channel::<()>();
        pool.spawn(move || assert!(released.recv().is_err()));
        release
    };
    let _hung: Vec<_> = (0..2).map(hang).collect();
    pool.spawn(move || done.send(()).unwrap());
    results.recv_timeout(TIMEOUT).unwrap();
}

#[test]
fn worker_with_timer_steps_again_unwoken() {
    let (pool, (done, results)) = (Pool::elastic("test", 2).unwrap(), mpsc::channel());
    let distant = pool.worker(|| Step::Wait(Some(now() + 10 * TIMEOUT)));
    distant.waker().wake();
    let mut due = None;
    let worker = pool.worker(move || match due {
        None => Step::Wait(Some(*due.insert(now() + Duration::from_millis(2)))),
        Some(due) => {
            done.send(now() >= due).unwrap();
            Step::Done
        }
    });
    worker.waker().wake();
    assert_eq!(results.recv_timeout(TIMEOUT), Ok(true));
    distant.cancel();
}

#[test]
fn panic_of_a_worker_spares_the_others() {
    let (pool, (done, results)) = (Pool::fixed("test", 1).unwrap(), mpsc::channel());
    pool.spawn(|| std::panic::resume_unwind(Box::new(()))).join();
    pool.spawn(move || done.send(()).unwrap());
    results.recv_timeout(TIMEOUT).unwrap();
}

#[test]
fn cancel_behind_a_busy_worker_does_not_wait_for_it() {
    let (pool, (release, released)) = (Pool::fixed("test", 1).unwrap(), mpsc::channel::<()>());
    let busy = pool.spawn(move || assert!(released.recv().is_err()));
    let (done, results) = mpsc::channel();
    pool.spawn(move || done.send(()).unwrap()).cancel();
    drop(release);
    busy.join();
    assert_eq!(results.try_recv(), Err(TryRecvError::Disconnected));
}
