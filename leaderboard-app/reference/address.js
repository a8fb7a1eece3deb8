// The manual is written for a cluster at its default address. On a page that another address of this
// machine serves, this puts that address into the requests. They send the admin key of the reader's
// machine, so they never get the address of another host.

const DEFAULT_ADDRESS = /(?:http:\/\/)?localhost:8080/g;
const DEFAULT_SERVICES = ["http://localhost:8080", "http://127.0.0.1:8080"];
const LOOPBACK = /^(localhost|127(\.\d+){3})$/;
/** A link decides the page's path, and the commands go into a shell. So no other character gets into them. */
const PLAIN_URL = /^[\w.:/-]+$/;

// The manual is at `docs/`, and a proxy may have the service below any path.
const service = new URL("..", location.origin + location.pathname).href.slice(0, -1);

if (LOOPBACK.test(location.hostname) && !DEFAULT_SERVICES.includes(service) && PLAIN_URL.test(service)) adaptCommands();

function adaptCommands() {
  const commands = document.querySelectorAll("pre.command");
  if (commands.length === 0) return;

  for (const command of commands) {
    command.textContent = command.textContent.replace(DEFAULT_ADDRESS, service);
  }

  // Commands of the program name no address, and would go to another cluster than the requests beside them.
  const notice = document.createElement("p");
  notice.id = "address";
  notice.textContent = `The requests on this page go to ${service}, which serves it. `
    + "The program “leaderboard” goes to 127.0.0.1:8080, unless you give it --endpoints.";
  document.getElementById("manual")?.prepend(notice);
}
