use imbl::OrdMap;
use raft_grpc::typed::{Context, Replicated};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Store {
    /// A clone shares the whole tree. A later write copies only the path to its key.
    pub items: OrdMap<String, String>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    Put { key: String, value: String },
    Delete { key: String },
}

impl Replicated for Store {
    type Command = Command;
    /// The previous value.
    type Response = Option<String>;

    fn apply(&mut self, command: Command, _: Context) -> Option<String> {
        match command {
            Command::Put { key, value } => self.items.insert(key, value),
            Command::Delete { key } => self.items.remove(&key),
        }
    }
}
