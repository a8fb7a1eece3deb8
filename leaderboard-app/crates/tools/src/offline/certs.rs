//! `leaderboard certs`: the library creates the certificates, and this says how the service uses them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use leaderboard_app_http::protection::CertificateFiles;
use leaderboard_app_ops::advice;
use leaderboard_app_ops::advice::Argument::{Named, Positional};
use leaderboard_app_process::peers::parse_node_id;
use raft_grpc::cli::certs::{self, Wanted, ca_cert_path};
pub use raft_grpc::cli::certs::{CertsError, files};
use raft_grpc::{NodeId, TlsFiles};

/// Options of `leaderboard certs`.
#[derive(Clone, Debug, clap::Args)]
pub struct CertsArgs {
    /// Directory for the files: ca.pem and ca.key, and for each node n1.pem and n1.key. An existing
    /// authority in it is used again
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Name of the cluster, as for `leaderboard node`: lower-case letters, digits and hyphens. The
    /// certificates contain it
    #[arg(long, env = "LEADERBOARD_CLUSTER", value_name = "NAME", default_value = "leaderboard")]
    pub cluster: String,
    /// Numbers of the nodes
    #[arg(
        long,
        value_name = "ID,…",
        value_delimiter = ',',
        required_unless_present = "http",
        value_parser = parse_node_id
    )]
    pub nodes: Vec<NodeId>,
    /// Names and addresses under which clients reach the balancer and the nodes. Also creates http.pem and
    /// http.key for --http-tls-cert and --http-tls-key. Clients must trust ca.pem
    #[arg(long, value_name = "HOST,…", value_delimiter = ',')]
    pub http: Vec<String>,
    /// Days for which the certificates are valid
    #[arg(
        long,
        value_name = "DAYS",
        default_value_t = 365,
        value_parser = clap::value_parser!(u32).range(1..=3650)
    )]
    pub days: u32,
    /// Replace existing certificates, with the authority in --out. Running nodes and balancers load the new files within seconds
    #[arg(long)]
    pub renew: bool,
}

impl CertsArgs {
    fn wanted(&self) -> Wanted {
        let Self { out, cluster, nodes, http, days, renew } = self.clone();
        Wanted { out, cluster, nodes, http, days, renew }
    }
}

/// Where [`make`] puts the certificate for clients and its key.
#[must_use]
pub fn http_files(dir: &Path) -> CertificateFiles {
    let [certificate, key] = certs::http_files(dir);
    CertificateFiles { certificate, key }
}

/// Creates the certificates, and the authority if there is none; returns whether the authority is new.
pub fn make(args: &CertsArgs) -> Result<bool, CertsError> {
    certs::make(&args.wanted())
}

/// Creates the certificates and returns instructions for using them.
pub fn run(args: &CertsArgs) -> Result<String, CertsError> {
    let mut words = certs::run(&args.wanted())?;
    let CertsArgs { out, cluster, .. } = args;
    for &node in args.nodes.iter().collect::<BTreeSet<_>>() {
        let TlsFiles { ca, certificate, key } = files(out, node);
        let start = advice::command(
            "leaderboard node",
            &[
                Named("--id", &node.get()),
                Named("--cluster", cluster),
                Named("--tls-ca", &ca.display()),
                Named("--tls-cert", &certificate.display()),
                Named("--tls-key", &key.display()),
            ],
        );
        words.push_str(&format!("\n{start} …\n"));
    }
    if let Some(host) = args.http.first() {
        words.push_str(&http_instructions(out, &host.to_string()));
    }
    Ok(words)
}

/// The commands that serve clients with TLS at `host`, and reach it at the balancer's default port.
fn http_instructions(out: &Path, host: &str) -> String {
    let (ca, CertificateFiles { certificate, key }) = (ca_cert_path(out), http_files(out));
    let url = match host.contains(':') {
        true => format!("https://[{host}]:8080"),
        false => format!("https://{host}:8080"),
    };
    let start = advice::command(
        "leaderboard balancer",
        &[
            Named("--http-tls-cert", &certificate.display()),
            Named("--http-tls-key", &key.display()),
        ],
    );
    let status = advice::command(
        "leaderboard status",
        &[Named("--endpoints", &url), Named("--ca", &ca.display())],
    );
    // curl does not know `--cacert=FILE`, the form for a value that begins with a dash.
    let ca = if ca.to_string_lossy().starts_with('-') { Path::new(".").join(ca) } else { ca };
    let curl = advice::command("curl", &[Named("--cacert", &ca.display()), Positional(&url)]);
    format!("\n{start} …\n{status}\n{curl}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_name_files_of_each_node_and_of_clients() {
        let dir = tempfile::tempdir().unwrap();
        let args = CertsArgs {
            out: dir.path().to_owned(),
            cluster: "prod".into(),
            nodes: [1, 2, 2].into_iter().filter_map(NodeId::new).collect(),
            http: vec!["game.example".to_owned()],
            days: 90,
            renew: false,
        };
        let words = run(&args).unwrap();
        assert_eq!(words.matches(" --tls-cert").count(), 2, "{words}");
        for part in ["n2.key", "--http-tls-cert", "https://game.example"] {
            assert!(words.contains(part), "{words}");
        }
    }
}
