//! Certificates and files of keys with which a process works only until its next connection or start.

use raft_env::reload::{Validity, Validness, roughly};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::finding::{Cause, Finding};

/// What is wrong with a certificate, or with a file of keys.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, JsonSchema)]
pub struct CredentialTrouble {
    credential: Credential,
    state: CredentialState,
    /// The time since or until the certificate's limit; 0 for `refused`.
    seconds: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Credential {
    NodeCertificate,
    NodeAuthority,
    HttpCertificate,
    HttpAuthority,
    ApiKeys,
    TokenKeys,
    #[serde(other)]
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum CredentialState {
    Expiring,
    Expired,
    NotYetValid,
    #[serde(other)]
    Refused,
}

impl Credential {
    /// The reason stays in the log, because it may quote a secret.
    pub fn check_files(self, is_refused: bool) -> Option<CredentialTrouble> {
        let state = CredentialState::Refused;
        is_refused.then_some(CredentialTrouble { credential: self, state, seconds: 0 })
    }

    pub fn check_validity(self, validity: Option<Validity>) -> Option<CredentialTrouble> {
        let (state, seconds) = match validity?.at(raft_env::wall_clock()) {
            Validness::Valid => return None,
            Validness::Ending(rest) => (CredentialState::Expiring, rest),
            Validness::Expired(since) => (CredentialState::Expired, since),
            Validness::NotYet(rest) => (CredentialState::NotYetValid, rest),
        };
        Some(CredentialTrouble { credential: self, state, seconds })
    }
}

impl CredentialTrouble {
    /// `owner` is the process, as in "node 2".
    pub fn to_finding(self, owner: &str) -> Finding {
        let what = match self.credential {
            Credential::NodeCertificate => "certificate for other nodes",
            Credential::NodeAuthority => "certificate authority for nodes",
            Credential::HttpCertificate => "certificate for clients",
            Credential::HttpAuthority => "certificate authority for clients",
            Credential::ApiKeys => "API keys",
            Credential::TokenKeys => "token keys",
            Credential::Other => "credential",
        };
        let advice = match self.credential {
            Credential::NodeAuthority | Credential::HttpAuthority => "replace the authority",
            _ => "renew it, and replace the files",
        };
        let (has, time) = (format!("{owner} has a {what} that"), roughly(self.seconds));
        let text = match self.state {
            CredentialState::Expiring => format!("{has} expires in {time}: {advice}"),
            CredentialState::Expired => format!("{has} expired {time} ago: {advice}"),
            CredentialState::NotYetValid => {
                format!("{has} is not valid for another {time}: check the clock")
            }
            CredentialState::Refused => format!(
                "{owner} refuses the changed files of its {what}, and would not survive a restart: \
                 correct them. Its log has the reason"
            ),
        };
        match (self.state, self.credential) {
            (CredentialState::Refused, _) => Cause::FilesRefused.to_finding(text),
            // The others are part of a chain, whose end has a metric of its own.
            (CredentialState::Expiring, Credential::NodeAuthority) => {
                Cause::AuthorityExpiring.to_finding(text)
            }
            (CredentialState::Expiring, _) => Finding::note(text),
            _ => Cause::CertificateInvalid.to_finding(text),
        }
    }
}
