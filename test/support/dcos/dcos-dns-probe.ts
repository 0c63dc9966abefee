import { createSocket } from "node:dgram";
import packet from "dns-packet";
import { REPLY_MS } from "../wait.ts";

// Runs a command while it sends DNS queries to ADDRESS. Fails if the kernel rejects a query because no server listens,
// or if no server answers afterwards. Otherwise, exits with the command's status.
// Usage: bun dcos-dns-probe.ts ADDRESS COMMAND…

const PAUSE_MS = 20;
const QUERY = packet.encode({ type: "query", id: 1, questions: [{ type: "A", name: "ready.spartan" }] });

const [address = "", ...command] = process.argv.slice(2);
const rejections: string[] = [];
let answers = 0;

function recordRejection(error: Error | null): void {
  if (error) rejections.push(`${new Date().toISOString()} ${error.message}`);
}

// Only a connected socket receives ICMP errors.
const socket = createSocket("udp4");
socket.on("error", recordRejection);
socket.on("message", () => answers++);
await new Promise<void>((resolve) => socket.connect(53, address, resolve));
setInterval(() => socket.send(QUERY, recordRejection), PAUSE_MS);

const status = await Bun.spawn(command, { stdio: ["inherit", "inherit", "inherit"] }).exited;
answers = 0;
const deadline = performance.now() + REPLY_MS;
while (answers === 0 && rejections.length === 0 && performance.now() < deadline) await Bun.sleep(PAUSE_MS);
if (rejections.length > 0) console.error(`${address} rejected ${rejections.length} queries from ${rejections[0]}`);
else if (answers === 0) console.error(`${address} does not answer DNS queries`);
process.exit(rejections.length > 0 || answers === 0 ? 1 : status);
