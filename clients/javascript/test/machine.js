// The server of docs/one-machine.md, in a directory of its own. The page's commands run with other paths and ports,
// and with stand-ins for what needs root or the internet.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { closedUrl, until } from "./servers.js";

export const commands = readFileSync("one-machine.md", "utf8").match(/(?<=^\$ ).*/gm);

const STAND_INS = String.raw`
set -e
apt() { :; }
ssh() { :; }
scp() { :; }
certbot() {
    mkdir -p /etc/letsencrypt/live/game.example
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=game.example \
        -out /etc/letsencrypt/live/game.example/fullchain.pem -keyout /etc/letsencrypt/live/game.example/privkey.pem
}
start_unit() (
    unset LEADERBOARD_API_KEY LEADERBOARD_ENDPOINTS
    unit=/etc/systemd/system/$1.service
    set -a
    for file in $(sed -n 's/^EnvironmentFile=//p' "$unit"); do . "$file"; done
    until $(sed -n 's|^ExecStart=[^ ]*/\([^ ]* \)|\1|p' "$unit"); do sleep 1; done
)
systemctl() {
    case $* in
    "enable --now "*) shift 2 && for name; do start_unit "$name" & done ;;
    "reload nginx") nginx -e stderr -p "$PWD" -c /etc/nginx/nginx.conf & ;;
    *) false ;;
    esac
}
`;
const TEMPORARY = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((it) => `${it}_temp_path temp;`).join(" ");
const NGINX = `daemon off; master_process off; pid nginx.pid; events { worker_connections 768; }
http { types { text/html html; text/javascript js; } access_log access.log; ${TEMPORARY} include /etc/nginx/conf.d/*.conf; }`;

export class Machine {
  root = mkdtempSync(join(tmpdir(), "machine-"));
  ports = Object.fromEntries([80, 443, 3000, 7081, 8081].map((it) => [it, new URL(closedUrl()).port]));
  /** What the commands and the services have printed. */
  output = "";
  #shell;

  #relocate(text) {
    return text
      .replace(/\/(etc|var|opt)\//g, `${this.root}$&`)
      .replace(/listen \[::\].*/g, "")
      .replace(/listen (\d+)/g, (_, port) => `listen 127.0.0.1:${this.ports[port]}`)
      .replace(/\b(3000|7081|8081)\b/g, (port) => this.ports[port])
      .replace(/(chown|-o) leaderboard/g, `$1 ${process.getuid()}`);
  }

  #write(path, text) {
    mkdirSync(dirname(this.root + path), { recursive: true });
    writeFileSync(this.root + path, this.#relocate(text));
  }

  async start() {
    cpSync("game", `${this.root}/game`, { recursive: true });
    for (const name of ["install", "nginx.conf", "node.toml", "game-login.service"]) this.#write(`/game/${name}`, readFileSync(`game/${name}`, "utf8"));
    for (const name of readdirSync("files")) this.#write(`/etc/systemd/system/${name}`, readFileSync(`files/${name}`, "utf8"));
    for (const path of ["/bin", "/etc/leaderboard", "/etc/nginx/conf.d"]) mkdirSync(this.root + path, { recursive: true });
    this.#write("/etc/nginx/nginx.conf", NGINX);
    // A person plays a round before looking at the backup.
    const lines = commands.filter((it) => !it.startsWith("deploy/package/build")).map((it) => (it.includes("backup verify") ? `until ${it}; do sleep 0.1; done` : it));
    const script = this.#relocate([STAND_INS, ...lines, "echo the page is done", "read"].join("\n"));
    const env = { PATH: `${this.root}/bin:${process.env.PATH}`, LEADERBOARD_ENDPOINTS: `127.0.0.1:${this.ports[8081]}` };
    writeFileSync(`${this.root}/bin/leaderboard`, `#!/bin/sh\nexec '${process.env.LEADERBOARD_PROGRAM}' "$@"\n`, { mode: 0o755 });
    // The services end with the shell, and the shell with this process.
    this.#shell = spawn("bash", ["-c", `trap 'kill -KILL 0' EXIT\n${script}`], { cwd: this.root, env, detached: true });
    for (const pipe of [this.#shell.stdout, this.#shell.stderr]) pipe.on("data", (text) => (this.output += text));
    await until(async () => {
      if (this.#shell.signalCode) throw new Error(`A command of the page has failed:\n${this.output}`);
      return this.output.includes("the page is done") && (await this.ask("GET", "/login").catch(() => {}))?.statusCode === 405;
    });
    this.adminKey = readFileSync(`${this.root}/etc/leaderboard/admin.key`, "utf8").trim();
  }

  async stop() {
    if (this.#shell?.signalCode === null) await once((this.#shell.stdin.end(), this.#shell), "close");
    rmSync(this.root, { recursive: true, maxRetries: 5 });
  }

  /** Sends a request to nginx, and returns the answer before its body. */
  open(method, path, { body, headers, from, agent = false } = {}) {
    const ca = readFileSync(`${this.root}/etc/letsencrypt/live/game.example/fullchain.pem`);
    const target = { host: "127.0.0.1", port: this.ports[443], servername: "game.example", localAddress: from, ca, agent };
    const sent = request({ ...target, method, path, headers: { Host: "game.example", ...headers } });
    return once(sent.end(body), "response").then(([answer]) => answer);
  }

  /** Returns the answer with its `text`. */
  async ask(...args) {
    const answer = await this.open(...args);
    return Object.assign(answer, { text: (await answer.toArray()).join("") });
  }
}
