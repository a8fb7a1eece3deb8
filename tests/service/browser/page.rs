//! The actions of a user on a page, and what the user sees. The selectors rely on the names that
//! `leaderboard-app/page/app.js` and `operators.js` promise.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use service_tests::Result;
use tokio::time::{Instant, sleep};

use super::web_driver::{CommandError, Element, Session, TAB};

/// The timeout for anything to appear. It is far more than needed, so only a failure waits so long.
const SEE_TIMEOUT: Duration = Duration::from_secs(40);
const POLL: Duration = Duration::from_millis(50);

/// The number of presses of the tab key after which an element counts as unreachable.
const TABS_MAX: usize = 60;

/// The tested screens: width and height in pixels, and the preferred color scheme.
const LOOKS: [(&str, u32, u32, &str); 4] = [
    ("phone-light", 360, 780, "light"),
    ("phone-dark", 360, 780, "dark"),
    ("desktop-light", 1280, 900, "light"),
    ("desktop-dark", 1280, 900, "dark"),
];

/// The page in a browser.
pub(crate) struct Page {
    session: Session,
    /// The directory for pictures.
    keep: PathBuf,
}

impl Page {
    pub(crate) fn new(session: Session, keep: &Path) -> Self {
        Self { session, keep: keep.to_owned() }
    }

    pub(crate) async fn open(&self, url: &str) -> Result<()> {
        self.session.post("url", json!({ "url": url })).await?;
        // The driver reports only some failures. The others leave an empty page.
        if self.evaluate("location.protocol").await? == "chrome-error:" {
            return Err(format!("the browser cannot open {url}").into());
        }
        Ok(())
    }

    /// The directory for what explains a failure.
    pub(crate) fn keep(&self) -> &Path {
        &self.keep
    }

    /// From now on, acts in the first frame of the page.
    pub(crate) async fn enter_frame(&self) -> Result<()> {
        self.session.post("frame", json!({ "id": 0 })).await.map(drop)
    }

    /// The value of an expression in JavaScript, or of its promise.
    pub(crate) async fn evaluate(&self, expression: &str) -> Result<Value> {
        self.session.execute_script(&format!("return {expression}"), json!([])).await
    }

    pub(crate) async fn reload(&self) -> Result<()> {
        self.session.post("refresh", json!({})).await.map(drop)
    }

    /// Waits until an element matches the selector.
    pub(crate) async fn wait_for(&self, css: &str) -> Result<()> {
        self.with_element(css, async |_| Ok(())).await
    }

    /// Waits for the first element that matches the selector, and runs `action` on it. The pages
    /// redraw by themselves, so an action that has missed its element runs again on the new one.
    async fn with_element<T>(
        &self,
        css: &str,
        action: impl AsyncFn(Element<'_>) -> Result<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + SEE_TIMEOUT;
        loop {
            let is_late = Instant::now() > deadline;
            match self.session.find(css).await? {
                Some(element) => match action(element).await {
                    Err(error)
                        if !is_late
                            && error.downcast_ref().is_some_and(CommandError::missed_element) => {}
                    result => return result,
                },
                None if is_late => {
                    let instead = self.dump_states().await;
                    return Err(format!("never saw {css}; instead there was {instead}").into());
                }
                None => {}
            }
            sleep(POLL).await;
        }
    }

    /// All elements with a state, for error messages.
    async fn dump_states(&self) -> String {
        let states = "return [...document.querySelectorAll('[data-state]')]\
                      .map((element) => element.cloneNode(false).outerHTML).join('\\n')";
        match self.session.execute_script(states, json!([])).await {
            Ok(Value::String(states)) => states,
            other => format!("{other:?}"),
        }
    }

    /// Waits for an element with this attribute, and returns its value.
    pub(crate) async fn attribute(&self, css: &str, name: &str) -> Result<String> {
        let value = self.with_element(css, async |element| element.attribute(name).await).await?;
        Ok(value.ok_or_else(|| format!("{css} has no {name}"))?)
    }

    /// Fails unless the ranking shows exactly these players, best first, with their names
    /// unchanged.
    pub(crate) async fn expect_players(&self, expected: &[&str]) -> Result<()> {
        let rows = "return [...document.querySelectorAll('#rows > [data-player]')]\
                    .map((row) => row.querySelector('.name').textContent)";
        let players = self.session.execute_script(rows, json!([])).await?;
        if players == json!(expected) {
            return Ok(());
        }
        Err(format!("the players are {players}, not {expected:?}").into())
    }

    /// Waits until a number in the data of an element is greater than it is now.
    pub(crate) async fn wait_for_increase(&self, css: &str, name: &str) -> Result<()> {
        let look = "return Number(document.querySelector(arguments[0]).dataset[arguments[1]])";
        let number = async || -> Result<f64> {
            let number = self.session.execute_script(look, json!([css, name])).await?;
            Ok(number.as_f64().unwrap_or(0.0))
        };
        let (before, deadline) = (number().await?, Instant::now() + SEE_TIMEOUT);
        while number().await? <= before {
            if Instant::now() > deadline {
                return Err(format!("{name} of {css} stays {before}").into());
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Checks every change of the ranking from now on, even a short one.
    pub(crate) async fn watch_rows(&self) -> Result<()> {
        let watch = "const rows = document.getElementById('rows'); const last = new Map(); \
                     window.wrong = []; window.looks = 0; \
                     new MutationObserver(() => { \
                       const now = [...rows.querySelectorAll('[data-player]')].map((row) => row.dataset); \
                       const names = now.map(({ player }) => player); \
                       window.looks += 1; \
                       if (new Set(names).size < names.length) window.wrong.push(['twice', names]); \
                       for (const name of last.keys()) \
                         if (!names.includes(name)) window.wrong.push(['gone', name, names]); \
                       for (const note of rows.querySelectorAll('.row:not([data-pending]) .note')) \
                         if (note.textContent.includes('unconfirmed')) window.wrong.push(['waits', names]); \
                       now.forEach(({ player, rank, score }, at) => { \
                         if (Number(rank) !== at + 1) window.wrong.push(['rank', player, rank]); \
                         if (Number(score) < last.get(player)) window.wrong.push(['back', player, score]); \
                         last.set(player, Number(score)); \
                       }); \
                     }).observe(rows, { childList: true, subtree: true, attributes: true })";
        self.session.execute_script(watch, json!([])).await?;
        Ok(())
    }

    /// From now on the page gets the answer to a new score only after the ranking shows that score.
    pub(crate) async fn delay_responses(&self) -> Result<()> {
        let hold = "const send = window.fetch; \
                    window.fetch = (path, how) => { \
                      const answer = send(path, how); \
                      if (how?.method !== 'POST') return answer; \
                      const shown = new Promise((done) => new MutationObserver(done).observe( \
                        document.getElementById('rows'), { subtree: true, attributeFilter: ['data-score'] })); \
                      return shown.then(() => answer); \
                    }";
        self.session.execute_script(hold, json!([])).await?;
        Ok(())
    }

    /// After the next load, streams have a head and no event, as behind a proxy that compresses.
    pub(crate) async fn silence_streams(&self) -> Result<()> {
        let source = "const send = window.fetch; \
                      window.fetch = async (path, how) => { \
                        if (!String(path).includes('/stream')) return send(path, how); \
                        const start = (body) => how.signal.addEventListener('abort', () => body.error()); \
                        const headers = { 'Content-Type': 'text/event-stream' }; \
                        return new Response(new ReadableStream({ start }), { headers }); \
                      }";
        self.devtools("Page.addScriptToEvaluateOnNewDocument", json!({ "source": source })).await
    }

    /// The next `PUT`, correction, import or overwrite reaches the service, but its answer is lost.
    pub(crate) async fn lose_next_write_response(&self) -> Result<()> {
        let lose = "const send = window.fetch; \
                    window.fetch = async (path, how) => { \
                      const answer = await send(path, how); \
                      const imports = /\\/import\\?/.test(path) && !/dry_run/.test(path); \
                      if (how?.method !== 'PUT' && !imports && !/corrections|:overwrite/.test(path)) return answer; \
                      window.fetch = send; \
                      throw new TypeError('lost'); \
                    }";
        self.session.execute_script(lose, json!([])).await.map(drop)
    }

    /// Fails if any element that matches the selector is shown.
    pub(crate) async fn expect_invisible(&self, css: &str) -> Result<()> {
        let look = "return [...document.querySelectorAll(arguments[0])]\
                    .filter((it) => it.checkVisibility()).map((it) => it.outerHTML)";
        let shown = self.session.execute_script(look, json!([css])).await?;
        if shown == json!([]) { Ok(()) } else { Err(format!("the page shows {shown}").into()) }
    }

    /// Fails if, since [`Page::watch_rows`], the ranking has shown a player twice or not at all, a
    /// wrong rank, an earlier score, or points as pending that were not. Scores must only have
    /// grown.
    pub(crate) async fn check_watched_rows(&self) -> Result<()> {
        let found =
            self.session.execute_script("return [window.wrong, window.looks]", json!([])).await?;
        match (found[0].as_array(), found[1].as_u64()) {
            (Some(wrong), Some(1..)) if wrong.is_empty() => Ok(()),
            _ => {
                Err(format!("rows out of order, and how often they were looked at: {found}").into())
            }
        }
    }

    /// Fills in the form for a score and submits it.
    pub(crate) async fn add_score(&self, player: &str, points: &str) -> Result<()> {
        self.fill("body[data-may~=submit] #player", player).await?;
        self.fill("#score", points).await?;
        self.click("#submit").await
    }

    /// Searches for the rank of a player.
    pub(crate) async fn find_player(&self, player: &str) -> Result<()> {
        self.fill("#find-player", player).await?;
        self.click("#find button").await
    }

    /// Types into the element that has the focus.
    pub(crate) async fn press_keys(&self, keys: &str) -> Result<()> {
        self.session.focused().await?.send_keys(keys).await
    }

    /// Presses the tab key until the element has the focus. On the way the focus must always be
    /// visible.
    pub(crate) async fn tab_to(&self, css: &str) -> Result<()> {
        let look = "const at = document.activeElement; const { outlineStyle } = getComputedStyle(at);\
                    return [at.matches(arguments[0]), at === document.body || outlineStyle !== 'none',\
                            at.outerHTML.slice(0, 200)]";
        for _ in 0..TABS_MAX {
            self.press_keys(TAB).await?;
            let at = self.session.execute_script(look, json!([css])).await?;
            if at[1] != json!(true) {
                return Err(format!("nobody sees that the focus is on {}", at[2]).into());
            }
            if at[0] == json!(true) {
                return Ok(());
            }
        }
        Err(format!("the tab key does not lead to {css}").into())
    }

    /// Fails if axe finds a problem. `axe` is its script.
    pub(crate) async fn check_accessibility(&self, axe: &str) -> Result<()> {
        self.session.execute_script(axe, json!([])).await?;
        let run = "const done = arguments[0]; \
                   axe.run(document, { resultTypes: ['violations'] }).then(({ violations }) => \
                   done(violations.map(({ help, nodes }) => [help, nodes.map((node) => node.html)])))";
        match self.session.post("execute/async", json!({ "script": run, "args": [] })).await? {
            Value::Array(found) if found.is_empty() => Ok(()),
            found => Err(format!("axe says: {found:#}").into()),
        }
    }

    /// Waits for an element and clicks it.
    pub(crate) async fn click(&self, css: &str) -> Result<()> {
        self.with_element(css, async |element| {
            // While the page scrolls to a row, the click would go to the element's old place.
            element.scroll_into_view().await?;
            element.click().await
        })
        .await
    }

    /// Presses a button by keyboard. A click can miss while news moves the button.
    pub(crate) async fn activate(&self, css: &str) -> Result<()> {
        let enabled = format!("{css}:enabled");
        self.with_element(&enabled, async |button| button.send_keys(" ").await).await
    }

    /// Presses the browser's back button.
    pub(crate) async fn go_back(&self) -> Result<()> {
        self.session.post("back", json!({})).await.map(drop)
    }

    /// Chooses a file in a field for files.
    pub(crate) async fn choose_file(&self, css: &str, file: &Path) -> Result<()> {
        let file = file.display().to_string();
        self.with_element(css, async |field| field.send_keys(&file).await).await
    }

    /// Waits until the text of an element begins like this.
    pub(crate) async fn wait_for_text(&self, css: &str, begin: &str) -> Result<()> {
        self.wait_for_match(css, begin, |text| text.starts_with(begin)).await
    }

    pub(crate) async fn wait_for_text_containing(&self, css: &str, part: &str) -> Result<()> {
        self.wait_for_match(css, part, |text| text.contains(part)).await
    }

    async fn wait_for_match(
        &self,
        css: &str,
        expected: &str,
        matches: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let deadline = Instant::now() + SEE_TIMEOUT;
        loop {
            let text = self.with_element(css, async |element| element.text().await).await?;
            if matches(&text) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("{css} says {text:?}, not {expected:?}").into());
            }
            sleep(POLL).await;
        }
    }

    /// Waits for a field and replaces its text.
    pub(crate) async fn fill(&self, css: &str, text: &str) -> Result<()> {
        self.with_element(css, async |field| {
            field.clear().await?;
            field.send_keys(text).await
        })
        .await
    }

    /// Fails if the page is wider than a screen. With `LEADERBOARD_PICTURES=1` it also takes a
    /// picture on each screen, which takes most of the time of these tests.
    pub(crate) async fn check_screen_sizes(&self, name: &str) -> Result<()> {
        for (look, width, height, scheme) in LOOKS {
            self.emulate_screen(width, height, scheme).await?;
            if std::env::var_os("LEADERBOARD_PICTURES").is_some_and(|wanted| wanted == "1") {
                self.screenshot(&format!("{name}-{look}")).await?;
            }
            self.check_screen_width(&format!("{name}-{look}"), width).await?;
        }
        Ok(())
    }

    /// Waits until the window has this width, and fails if the page is wider.
    pub(crate) async fn check_screen_width(&self, name: &str, width: u32) -> Result<()> {
        let measure = "const page = document.documentElement; \
                       return innerWidth === arguments[0] ? page.scrollWidth - page.clientWidth : null";
        let deadline = Instant::now() + SEE_TIMEOUT;
        let mut overhang = Value::Null;
        while overhang.is_null() && Instant::now() < deadline {
            overhang = self.session.execute_script(measure, json!([width])).await?;
        }
        (overhang == json!(0)).ok_or_else(|| format!("{name} is {overhang} pixels too wide").into())
    }

    /// Sets the size of the screen and the color scheme, `light` or `dark`.
    pub(crate) async fn emulate_screen(&self, width: u32, height: u32, scheme: &str) -> Result<()> {
        let metrics =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", metrics).await?;
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.devtools("Emulation.setEmulatedMedia", media).await
    }

    pub(crate) async fn screenshot(&self, name: &str) -> Result<()> {
        let picture = self.session.get("screenshot").await?;
        let picture = BASE64_STANDARD.decode(picture.as_str().ok_or("no picture")?)?;
        Ok(std::fs::write(self.keep.join(format!("{name}.png")), picture)?)
    }

    /// Fails if the browser has reported an error of a script or of the security policy. Network
    /// errors are allowed, because these tests make requests fail.
    pub(crate) async fn check_console_errors(&self) -> Result<()> {
        let log = self.session.post("se/log", json!({ "type": "browser" })).await?;
        let complaints = log.as_array().ok_or("the log of the browser is no list")?.iter();
        let wrong: Vec<String> = complaints
            .filter(|entry| entry["source"] != "network")
            .map(ToString::to_string)
            .collect();
        wrong.is_empty().ok_or_else(|| wrong.join("\n").into())
    }

    async fn devtools(&self, command: &str, parameters: Value) -> Result<()> {
        let body = json!({ "cmd": command, "params": parameters });
        self.session.post("goog/cdp/execute", body).await.map(drop)
    }
}
