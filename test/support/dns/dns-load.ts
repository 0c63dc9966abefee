import { REPLY_MS } from "../wait.ts";
import { decoded, queryBytes } from "./messages.ts";

// Usage: bun dns-load.ts SERVER NAME DURATION_MS
// Sends A queries from a rotating set of sockets until both the duration and the minimum count are reached. Lost
// queries are not retried. Prints the number of queries sent, answered, and answered with a record.
const [server = "", name = "", duration = ""] = process.argv.slice(2);
const GAP_MS = 1;
/** Minimum number of queries. */
const MINIMUM = 1000;
const SOCKETS = 64;
const counts = { sent: 0, answered: 0, good: 0 };

const sockets = await Promise.all(
  Array.from({ length: SOCKETS }, () =>
    Bun.udpSocket({
      connect: { hostname: server, port: 53 },
      socket: {
        data(_, message) {
          counts.answered++;
          if ((decoded(message).answers?.length ?? 0) > 0) counts.good++;
        },
      },
    }),
  ),
);
const enough = performance.now() + Number(duration);
for (; performance.now() < enough || counts.sent < MINIMUM; await Bun.sleep(GAP_MS)) {
  if (sockets[counts.sent % SOCKETS]?.send(queryBytes(name, "A", counts.sent % 65_536)) === true) counts.sent++;
}
for (const end = performance.now() + REPLY_MS; counts.answered < counts.sent && performance.now() < end;) {
  await Bun.sleep(10);
}
console.log(JSON.stringify(counts));
process.exit(0);
