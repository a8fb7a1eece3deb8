//! A client of WebDriver, the protocol that drives browsers: JSON over HTTP.

use std::net::SocketAddr;

use http::{Method, Request, StatusCode};
use serde_json::{Value, json};
use service_tests::Result;
use service_tests::client::Client;

/// The tab and enter keys, as the protocol writes them.
pub(crate) const TAB: &str = "\u{e004}";
pub(crate) const ENTER: &str = "\u{e007}";

/// The member of an answer that refers to an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// A browser that a driver has started. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Session {
    http: Client,
    driver: SocketAddr,
    /// The path of the session at the driver.
    path: String,
}

/// An element of the page that the browser shows.
pub(crate) struct Element<'a> {
    session: &'a Session,
    id: String,
}

/// A command that the driver has refused.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {message}")]
pub(crate) struct CommandError {
    path: String,
    /// The protocol's name of the error.
    code: String,
    message: String,
}

impl CommandError {
    /// Whether the command has missed its element, and so has had no effect: the page has replaced
    /// the element since it was found, does not show it yet, or is scrolling another one over it.
    pub(crate) fn missed_element(&self) -> bool {
        matches!(
            self.code.as_str(),
            "stale element reference" | "element not interactable" | "element click intercepted"
        )
    }
}

impl Session {
    /// Has the driver at this address start a browser.
    pub(crate) async fn start(driver: SocketAddr, capabilities: Value) -> Result<Self> {
        let driver = Self { http: Client::new(), driver, path: "/session".to_owned() };
        let wanted = json!({ "capabilities": { "alwaysMatch": capabilities } });
        let session = driver.request(Method::POST, "", &wanted).await?;
        let id = session["sessionId"].as_str().ok_or("the session has no name")?;
        Ok(Self { path: format!("/session/{id}"), ..driver })
    }

    /// Ends the browser.
    pub(crate) async fn end(&self) -> Result<()> {
        self.request(Method::DELETE, "", &Value::Null).await.map(drop)
    }

    /// Sends a command, such as `refresh`.
    pub(crate) async fn post(&self, command: &str, parameters: Value) -> Result<Value> {
        self.request(Method::POST, &format!("/{command}"), &parameters).await
    }

    pub(crate) async fn get(&self, what: &str) -> Result<Value> {
        self.request(Method::GET, &format!("/{what}"), &Value::Null).await
    }

    /// Runs a script in the page, and returns what it returns.
    pub(crate) async fn execute_script(&self, script: &str, arguments: Value) -> Result<Value> {
        self.post("execute/sync", json!({ "script": script, "args": arguments })).await
    }

    /// Finds the first element that matches the selector.
    pub(crate) async fn find(&self, css: &str) -> Result<Option<Element<'_>>> {
        let found = self.post("elements", json!({ "using": "css selector", "value": css })).await?;
        found.get(0).map(|first| self.element(first)).transpose()
    }

    /// The element that has the focus.
    pub(crate) async fn focused(&self) -> Result<Element<'_>> {
        self.element(&self.get("element/active").await?)
    }

    fn element(&self, reference: &Value) -> Result<Element<'_>> {
        let id = reference[ELEMENT].as_str().ok_or_else(|| format!("{reference} is no element"))?;
        Ok(Element { session: self, id: id.to_owned() })
    }

    async fn request(&self, method: Method, path: &str, body: &Value) -> Result<Value> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = Request::builder().method(method).uri(format!("{}{path}", self.path));
        let (status, mut answer) = self.http.json(self.driver, request.body(body.into())?).await?;
        if status != StatusCode::OK {
            let text = |name| answer["value"][name].as_str().unwrap_or_default().to_owned();
            let (code, message) = (text("error"), text("message"));
            return Err(CommandError { path: path.to_owned(), code, message }.into());
        }
        Ok(answer["value"].take())
    }
}

impl Element<'_> {
    /// Scrolls the element to the middle of the window, at once.
    pub(crate) async fn scroll_into_view(&self) -> Result<()> {
        let scroll = "arguments[0].scrollIntoView({ behavior: 'instant', block: 'center' })";
        self.session.execute_script(scroll, json!([{ ELEMENT: self.id }])).await.map(drop)
    }

    pub(crate) async fn click(&self) -> Result<()> {
        self.post_action("click", json!({})).await
    }

    /// Empties a field.
    pub(crate) async fn clear(&self) -> Result<()> {
        self.post_action("clear", json!({})).await
    }

    /// Types into the element. For a field for files, the text is a path.
    pub(crate) async fn send_keys(&self, text: &str) -> Result<()> {
        self.post_action("value", json!({ "text": text })).await
    }

    pub(crate) async fn text(&self) -> Result<String> {
        let text = self.session.get(&format!("element/{}/text", self.id)).await?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }

    pub(crate) async fn attribute(&self, name: &str) -> Result<Option<String>> {
        let value = self.session.get(&format!("element/{}/attribute/{name}", self.id)).await?;
        Ok(value.as_str().map(str::to_owned))
    }

    async fn post_action(&self, action: &str, parameters: Value) -> Result<()> {
        self.session.post(&format!("element/{}/{action}", self.id), parameters).await.map(drop)
    }
}
