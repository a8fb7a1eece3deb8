// Chromium, Firefox and WebKit behind one interface, driven by WebDriver.
// Playwright, which the other tests use, needs its own builds of Firefox and WebKit, and switches off the back-forward cache.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { closedUrl, until } from "./servers.js";

/** @import { ChildProcess } from "node:child_process" */

/**
 * @typedef {object} Engine
 * @property {(port: string) => string[]} driver Its command.
 * @property {(profile: string) => object} capabilities They also keep the browser from talking to any other machine.
 * @property {boolean} hasProfile Whether the sites' data is on disk.
 * @property {"tab" | "window"} tabType A real tab is cheaper.
 */

/** Runs a command, and ends its whole process group when the input ends. So no browser outlives this process. */
const UNTIL_INPUT_ENDS = '{ read; kill 0; } <&0 & exec "$@"';
const COMMAND_MAX_MS = 120_000;
/** The key, as the protocol writes it. */
const ENTER = "\ue007";
/** The errors of a command that has had no effect, because the page is not ready for it. */
const MISSED_ELEMENT = /no such element|stale element reference|element not interactable|element click intercepted/;

/** @type {Record<string, Engine>} */
const ENGINES = {
  chromium: {
    driver: (port) => ["chromedriver", `--port=${port}`],
    capabilities: (profile) => ({
      "goog:chromeOptions": {
        binary: process.env.CHROMIUM,
        args: [
          // Containers have neither the sandbox nor much shared memory. The browser opens only our own pages.
          "--headless", "--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu", `--user-data-dir=${profile}`,
          "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server", "--disable-quic",
          "--disable-background-networking", "--disable-component-update", "--disable-sync",
        ],
      },
    }),
    hasProfile: true,
    tabType: "tab",
  },
  firefox: {
    driver: (port) => [process.env.GECKODRIVER ?? "geckodriver", `--port=${port}`, "--websocket-port=0"],
    capabilities: (profile) => ({
      "moz:firefoxOptions": {
        args: ["--headless", "--profile", profile],
        prefs: {
          "network.dns.disabled": true,
          "network.trr.mode": 5,
          "network.proxy.type": 0,
          "network.captive-portal-service.enabled": false,
          "network.connectivity-service.enabled": false,
          "app.normandy.enabled": false,
          "app.update.disabledForTesting": true,
          "extensions.update.enabled": false,
          "datareporting.policy.dataSubmissionEnabled": false,
          "datareporting.healthreport.uploadEnabled": false,
          "dom.push.connection.enabled": false,
          // All tabs share a process that stays. Starting one for each would take most of the tests' time.
          "fission.autostart": false,
          "dom.ipc.processCount": 1,
          "dom.ipc.keepProcessesAlive.web": 1,
          "dom.ipc.processPrelaunch.enabled": false,
          "browser.newtab.preload": false,
        },
      },
    }),
    hasProfile: true,
    tabType: "tab",
  },
  // WebKitGTK's MiniBrowser has no updates, no telemetry and no headless mode.
  webkit: {
    driver: (port) => ["xvfb-run", "--auto-servernum", "WebKitWebDriver", `--port=${port}`],
    capabilities: () => ({}),
    hasProfile: false,
    // Its driver does not bring a tab to the front, and a page in the background takes no input.
    tabType: "window",
  },
};

export class Browser {
  #engine;
  #home = mkdtempSync(join(tmpdir(), "browser-"));
  /** @type {{ process: ChildProcess, closed: Promise<unknown> } | undefined} Its output closes with the browser's last process. */
  #driver;
  #output = "";
  #session = "";
  /** It stays open, because the session would end with the last window. */
  #firstWindow = "";
  #currentWindow = "";
  /** @type {Promise<unknown>} A command goes to the current window, so the tabs take turns. */
  #turn = Promise.resolve();

  /** @param {string} [name] */
  constructor(name = "chromium") {
    this.#engine = ENGINES[name];
    if (!this.#engine) throw new Error(`There is no engine ${name}. Choose one of: ${Object.keys(ENGINES).join(", ")}.`);
    this.hasProfile = this.#engine.hasProfile;
  }

  async start() {
    const url = closedUrl();
    const command = this.#engine.driver(new URL(url).port);
    // Without the user's proxies, display and settings.
    const env = { PATH: process.env.PATH, HOME: this.#home, TMPDIR: this.#home, NO_AT_BRIDGE: "1", WEBKIT_DISABLE_COMPOSITING_MODE: "1" };
    const driver = spawn("bash", ["-c", UNTIL_INPUT_ENDS, "-", ...command], { env, detached: true });
    for (const pipe of [driver.stdout, driver.stderr]) pipe.on("data", (text) => (this.#output = (this.#output + text).slice(-2000)));
    this.#driver = { process: driver, closed: once(driver, "close") };
    await until(() => {
      if (driver.exitCode !== null) throw new Error(`${command[0]} has ended:\n${this.#output}`);
      return fetch(`${url}/status`).then((answer) => answer.ok, () => false);
    });

    const profile = join(this.#home, "profile");
    mkdirSync(profile, { recursive: true });
    const timeouts = { script: COMMAND_MAX_MS, pageLoad: COMMAND_MAX_MS };
    this.#session = `${url}/session`;
    const { sessionId } = await this.#send("POST", "", { capabilities: { alwaysMatch: { timeouts, ...this.#engine.capabilities(profile) } } });
    this.#session += `/${sessionId}`;
    this.#firstWindow = this.#currentWindow = await this.#send("GET", "/window");
  }

  async stop() {
    this.#driver?.process.stdin?.end();
    await this.#driver?.closed;
    rmSync(this.#home, { recursive: true, maxRetries: 10 });
  }

  async killAndRestart() {
    process.kill(-Number(this.#driver?.process.pid), "SIGKILL");
    await this.#driver?.closed;
    await this.start();
  }

  /**
   * A tab is visible while it gets commands, which may hide the others.
   * @param {string} [url]
   */
  async openTab(url) {
    const { handle } = await this.command(this.#firstWindow, "POST", "/window/new", { type: this.#engine.tabType });
    const tab = new Tab(this, handle);
    if (url) await tab.goto(url);
    return tab;
  }

  async closeTabs() {
    for (const handle of await this.command(this.#firstWindow, "GET", "/window/handles")) {
      if (handle !== this.#firstWindow) await new Tab(this, handle).close();
    }
  }

  /**
   * @param {string} handle Of the window that gets the command.
   * @param {string} method
   * @param {string} path
   * @param {object} [body]
   */
  command(handle, method, path, body) {
    const result = this.#turn.then(async () => {
      if (handle !== this.#currentWindow) await this.#send("POST", "/window", { handle });
      this.#currentWindow = handle;
      return this.#send(method, path, body);
    });
    this.#turn = result.catch(() => {});
    return result;
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {object} [body]
   * @returns {Promise<any>}
   */
  async #send(method, path, body) {
    const headers = { "Content-Type": "application/json" };
    try {
      const answer = await fetch(this.#session + path, { method, headers, body: JSON.stringify(body), signal: AbortSignal.timeout(COMMAND_MAX_MS) });
      const { value } = await answer.json();
      if (!answer.ok) throw new Error(`${value.error}: ${value.message}`);
      return value;
    } catch (cause) {
      throw new Error(`${method} ${path} ${JSON.stringify(body)}: ${cause}\nThe driver's last output:\n${this.#output}`, { cause });
    }
  }
}

class Tab {
  #command;

  /**
   * @param {Browser} browser
   * @param {string} handle
   */
  constructor(browser, handle) {
    this.#command = browser.command.bind(browser, handle);
  }

  /**
   * Waits until the page has loaded.
   * @param {string} url
   */
  goto(url) {
    return this.#command("POST", "/url", { url });
  }

  /**
   * Does not wait, and so suits a page that goes on to others by itself.
   * @param {string} url
   */
  navigate(url) {
    return this.evaluate((target) => void setTimeout(() => (location.href = target), 100), url);
  }

  /**
   * Runs a function in the page. Its argument and its result travel as JSON, which all drivers treat alike.
   * @template A
   * @param {(argument: A) => unknown} run
   * @param {A} [argument]
   * @returns {Promise<any>}
   */
  async evaluate(run, argument) {
    const script = `return (async () => JSON.stringify([await (${run})(${JSON.stringify(argument)})]))()`;
    const [result] = JSON.parse(await this.#command("POST", "/execute/sync", { script, args: [] }));
    return result;
  }

  /** @param {string} selector */
  click(selector) {
    return this.#act(selector, "click", {});
  }

  /**
   * @param {string} selector Of a field.
   * @param {string} text Replaces the field's. A line break presses Enter.
   */
  async fill(selector, text) {
    await this.#act(selector, "clear", {});
    await this.#act(selector, "value", { text: text.replaceAll("\n", ENTER) });
  }

  /**
   * Sends a command to an element, as soon as the page shows it.
   * @param {string} selector
   * @param {string} action
   * @param {object} body
   */
  async #act(selector, action, body) {
    await until(async () => {
      try {
        const reference = await this.#command("POST", "/element", { using: "css selector", value: selector });
        await this.#command("POST", `/element/${Object.values(reference)[0]}/${action}`, body);
        return true;
      } catch (error) {
        if (MISSED_ELEMENT.test(`${error}`)) return false;
        throw error;
      }
    });
  }

  /** @param {string} path */
  async screenshot(path) {
    writeFileSync(path, await this.#command("GET", "/screenshot"), "base64");
  }

  close() {
    return this.#command("DELETE", "/window");
  }
}
