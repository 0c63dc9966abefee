// The program of every task: bun server.ts ID PORT
// It greets each client with the task's ID and echoes lines. After SIGTERM, it serves until no connection is open.
import { createServer } from "node:net";

const [id, port] = process.argv.slice(2);
let connections = 0;
let isStopping = false;

function exitIfDrained(): void {
  if (isStopping && connections === 0) process.exit();
}

process.on("SIGTERM", () => {
  isStopping = true;
  exitIfDrained();
});

createServer((socket) => {
  connections++;
  // Health checks disconnect without reading the greeting.
  socket.on("error", () => undefined);
  socket.on("close", () => {
    connections--;
    exitIfDrained();
  });
  socket.on("data", (data) => socket.write(data));
  socket.write(`${id}\n`);
}).listen(Number(port), "0.0.0.0");
