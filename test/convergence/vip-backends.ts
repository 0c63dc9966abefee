/** Listens on the TCP ports given as arguments and sends each client the port that it reached. */
for (const port of process.argv.slice(2)) {
  Bun.listen({
    hostname: "::",
    port: Number(port),
    socket: { open: (socket) => void socket.end(`${port}\n`), data: () => undefined },
  });
}
console.log("ready");

export {};
