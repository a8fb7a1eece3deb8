//! Reads the Dockerfile, the Compose file and the manifests: what runs, and how it is probed.

use std::path::{Path, PathBuf};

use service_tests::Result;
use yaml_rust2::{Yaml, YamlLoader};

/// The directory of volumes and secrets, in a file system that only this test sees.
pub(super) const HOST: &str = "/run/host";

/// The specification of one container.
#[derive(Clone, Debug, Default)]
pub(super) struct Spec {
    /// The names under which others find it. The first is its host name.
    pub(super) names: Vec<String>,
    pub(super) user: String,
    pub(super) command: Vec<String>,
    pub(super) env: Vec<(String, String)>,
    /// The directory and the mount point of its own volume, if it has one.
    pub(super) volume: Option<(PathBuf, String)>,
    pub(super) working_dir: Option<String>,
    /// Whether it can write to `/tmp`.
    pub(super) has_tmp: bool,
    /// Files of the host, and where the container sees them.
    pub(super) files: Vec<(PathBuf, String)>,
    /// Probes whose failure would restart it.
    pub(super) liveness: Vec<Probe>,
    pub(super) readiness: Vec<Probe>,
}

#[derive(Clone, Debug)]
pub(super) enum Probe {
    Tcp(u16),
    Exec(Vec<String>),
}

pub(super) fn repository_file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn volume_dir(name: &str) -> PathBuf {
    Path::new(HOST).join(format!("volume-{name}"))
}

fn documents(path: &str) -> Result<Vec<Yaml>> {
    Ok(YamlLoader::load_from_str(&std::fs::read_to_string(repository_file(path))?)?)
}

fn text(yaml: &Yaml) -> String {
    yaml.as_str().unwrap_or_else(|| panic!("no text: {yaml:?}")).to_owned()
}

fn list(yaml: &Yaml) -> impl Iterator<Item = &Yaml> {
    yaml.as_vec().into_iter().flatten()
}

/// The arguments of the last such instruction of the Dockerfile.
fn instruction(name: &str) -> Result<String> {
    let file = std::fs::read_to_string(repository_file("Dockerfile"))?.replace("\\\n", "");
    let found = file.lines().rev().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(found.ok_or(format!("the Dockerfile has no {name}"))?.to_owned())
}

fn instruction_array(name: &str) -> Result<Vec<String>> {
    let arguments = instruction(name)?;
    Ok(serde_json::from_str(&arguments[arguments.find('[').ok_or("no exec form")?..])?)
}

/// A container of the image, with these arguments or the image's own.
pub(super) fn image(hostname: &str, arguments: Option<&Yaml>) -> Result<Spec> {
    let arguments = match arguments {
        Some(given) => list(given).map(text).collect(),
        None => instruction_array("CMD")?,
    };
    Ok(Spec {
        names: vec![hostname.to_owned()],
        user: instruction("USER")?,
        command: [instruction_array("ENTRYPOINT")?, arguments].concat(),
        volume: instruction_array("VOLUME")?.pop().map(|target| (volume_dir(hostname), target)),
        readiness: vec![Probe::Exec(instruction_array("HEALTHCHECK")?)],
        ..Spec::default()
    })
}

/// The services of the Compose file, as if it were in `dir`.
pub(super) fn compose_services(dir: &Path) -> Result<Vec<Spec>> {
    let file = documents("deploy/compose.yaml")?.remove(0);
    let services = file["services"].as_hash().ok_or("no services")?;
    services.iter().map(|(name, service)| compose_service(dir, &text(name), service)).collect()
}

fn compose_service(dir: &Path, name: &str, service: &Yaml) -> Result<Spec> {
    // The parser does not resolve merge keys.
    let field = |key: &str| {
        let layers = [service, &service["<<"], &service["<<"]["<<"]];
        layers.into_iter().map(|it| &it[key]).find(|it| !it.is_badvalue()).unwrap_or(&Yaml::Null)
    };
    let unescape = |word: &Yaml| text(word).replace("$$", "$");
    let hostname = field("hostname").as_str().map_or(format!("random-{name}"), str::to_owned);
    let mut spec = image(&hostname, Some(field("command")))?;
    if field("entrypoint").is_array() {
        spec.command =
            list(field("entrypoint")).chain(list(field("command"))).map(unescape).collect();
    }
    spec.names.push(name.to_owned());
    spec.working_dir = field("working_dir").as_str().map(str::to_owned);
    let env_file = list(field("env_file")).next().map_or(field("env_file"), |it| &it["path"]);
    let lines = env_file.as_str().map(|file| std::fs::read_to_string(dir.join(file)));
    for line in lines.transpose()?.unwrap_or_default().lines() {
        let (name, value) = line.split_once('=').ok_or("no variable")?;
        spec.env.push((name.to_owned(), value.to_owned()));
    }
    let variables = field("environment").as_hash().into_iter().flatten();
    spec.env.extend(variables.map(|(name, value)| (text(name), text(value))));
    for volume in list(field("volumes")).map(text) {
        match volume.split(':').collect::<Vec<_>>()[..] {
            ["/tmp"] => spec.has_tmp = true,
            [path, target, "ro"] if path.starts_with('.') => {
                spec.files.push((dir.join(path), target.to_owned()));
            }
            [name, target, "ro"] => spec.files.push((volume_dir(name), target.to_owned())),
            [name, target] => spec.volume = Some((volume_dir(name), target.to_owned())),
            _ => return Err(format!("unknown volume {volume}").into()),
        }
    }
    if let Some(test) = field("healthcheck")["test"].as_vec() {
        spec.readiness = vec![Probe::Exec(test[1..].iter().map(unescape).collect())];
    }
    Ok(spec)
}

/// The manifests, and the directory from which their Secret is made.
pub(super) struct Manifests {
    objects: Vec<Yaml>,
    secret: PathBuf,
}

impl Manifests {
    pub(super) fn read(secret: PathBuf) -> Result<Self> {
        Ok(Self { objects: documents("deploy/kubernetes.yaml")?, secret })
    }

    fn find(&self, kind: &str, name: Option<&str>) -> Result<&Yaml> {
        let is_it = |it: &&Yaml| {
            text(&it["kind"]) == kind
                && name.is_none_or(|name| text(&it["metadata"]["name"]) == name)
        };
        Ok(self.objects.iter().find(is_it).ok_or(format!("no {kind} {name:?}"))?)
    }

    /// A pod of the StatefulSet. The test starts all at once, and they have their names at once.
    pub(super) fn node(&self, ordinal: usize) -> Result<Spec> {
        let set = self.find("StatefulSet", None)?;
        let domain = text(&set["spec"]["serviceName"]);
        let service = &self.find("Service", Some(&domain))?["spec"];
        assert_eq!(text(&set["spec"]["podManagementPolicy"]), "Parallel");
        assert_eq!(service["publishNotReadyAddresses"].as_bool(), Some(true));
        assert_eq!(service["selector"], set["spec"]["template"]["metadata"]["labels"]);
        let hostname = format!("{}-{ordinal}", text(&set["metadata"]["name"]));
        let mut spec = self.pod(&hostname, set)?;
        spec.names.push(format!("{hostname}.{domain}"));
        Ok(spec)
    }

    pub(super) fn balancer(&self) -> Result<Spec> {
        self.pod("balancer", self.find("Deployment", None)?)
    }

    fn pod(&self, hostname: &str, workload: &Yaml) -> Result<Spec> {
        let pod = &workload["spec"]["template"]["spec"];
        let container = &pod["containers"][0];
        let mut spec = image(hostname, Some(&container["args"]))?;
        let number = |key: &str| pod["securityContext"][key].as_i64().ok_or(format!("no {key}"));
        spec.user = format!("{}:{}", number("runAsUser")?, number("runAsGroup")?);
        for variable in list(&container["env"]) {
            let value = match variable["valueFrom"]["secretKeyRef"]["key"].as_str() {
                Some(key) => std::fs::read_to_string(self.secret.join(key))?,
                None => text(&variable["value"]),
            };
            spec.env.push((text(&variable["name"]), value));
        }
        spec.working_dir = container["workingDir"].as_str().map(str::to_owned);
        spec.volume = None;
        for mount in list(&container["volumeMounts"]) {
            let target = text(&mount["mountPath"]);
            let volume = list(&pod["volumes"]).find(|it| it["name"] == mount["name"]);
            match volume {
                None => spec.volume = Some((volume_dir(hostname), target)),
                Some(volume) if volume["emptyDir"].is_hash() => spec.has_tmp |= target == "/tmp",
                Some(volume) => spec.files.extend(self.secret_files(&volume["secret"], target)),
            }
        }
        let probes = |keys: &[&str]| keys.iter().filter_map(|key| probe(container, key)).collect();
        spec.liveness = probes(&["startupProbe", "livenessProbe"]);
        spec.readiness = probes(&["readinessProbe"]);
        Ok(spec)
    }

    fn secret_files(&self, secret: &Yaml, target: String) -> Vec<(PathBuf, String)> {
        let Some(items) = secret["items"].as_vec() else {
            return vec![(self.secret.clone(), target)];
        };
        let is_required = secret["optional"].as_bool() != Some(true);
        let files = items.iter().map(|it| {
            (self.secret.join(text(&it["key"])), format!("{target}/{}", text(&it["path"])))
        });
        files.filter(|(source, _)| is_required || source.exists()).collect()
    }
}

fn probe(container: &Yaml, key: &str) -> Option<Probe> {
    let port = |action: &Yaml| {
        let port = list(&container["ports"]).find(|it| it["name"] == action["port"]);
        let number = port.and_then(|it| it["containerPort"].as_i64()?.try_into().ok());
        number.expect("a port of the container")
    };
    let probe = Some(&container[key]).filter(|it| !it.is_badvalue())?;
    Some(match probe["exec"]["command"].as_vec() {
        Some(words) => Probe::Exec(words.iter().map(text).collect()),
        None => Probe::Tcp(port(&probe["tcpSocket"])),
    })
}
