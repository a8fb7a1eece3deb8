//! The leader of a new cluster, which gets all requests, and what a job costs it.

use std::path::Path;
use std::time::{Duration, Instant};

use service_bench::Failure;
use service_bench::client::connection::Proxy;
use service_bench::cluster::{Cluster, Setup};
use service_bench::process::Process;

/// The mean of the passes of a job.
#[derive(Clone, Copy)]
pub struct Cost {
    pub elapsed_ms: f64,
    pub processor_ms: f64,
    /// The part of it in the thread that applies entries.
    pub apply_ms: f64,
}

pub struct Leader {
    pub node: Proxy,
    process: Process,
    cluster: Cluster,
}

impl Leader {
    pub async fn start(program: &Path) -> Result<Self, Failure> {
        // The same node must lead throughout, also while a preparation takes all processors.
        let node_options = vec!["--election-timeout=3s".into()];
        let setup = Setup { node_options, ..Setup::default() };
        let cluster = Cluster::start(program, &std::env::temp_dir(), &setup).await?;
        let leader = cluster.leader().await?;
        let process = cluster.processes().swap_remove(leader);
        Ok(Self { node: cluster.nodes[leader].clone(), process, cluster })
    }

    /// The path of a file that goes with the cluster.
    pub fn path(&self, name: &str) -> String {
        self.cluster.program.path(name)
    }

    /// Runs a command of the program.
    pub async fn run(&self, arguments: &[&str]) -> Result<(), Failure> {
        let endpoints = format!("--endpoints={}", self.node.address);
        self.cluster.program.run(&[arguments, &[&endpoints]].concat()).await.map(drop)
    }

    /// `job` gets the number of its pass.
    pub async fn measure(
        &self,
        passes: usize,
        mut job: impl AsyncFnMut(usize) -> Result<(), Failure>,
    ) -> Result<Cost, Failure> {
        let before = self.process.thread_times()?;
        let start = Instant::now();
        for pass in 0..passes {
            job(pass).await?;
        }
        let elapsed = start.elapsed();

        let (mut processor, mut apply) = (Duration::ZERO, Duration::ZERO);
        for (id, (name, time)) in self.process.thread_times()? {
            let spent = time.saturating_sub(before.get(&id).map_or_default(|(_, time)| *time));
            processor += spent;
            if name.contains("apply") {
                apply += spent;
            }
        }
        if self.cluster.nodes[self.cluster.leader().await?].address != self.node.address {
            return Err("another node has become the leader".into());
        }

        let mean_ms = |total: Duration| 1000.0 * total.as_secs_f64() / passes as f64;
        Ok(Cost {
            elapsed_ms: mean_ms(elapsed),
            processor_ms: mean_ms(processor),
            apply_ms: mean_ms(apply),
        })
    }
}
