// Runs dcos-net from source. On SIGUSR2, it causes an error in each kind of callback that no feature scope covers.

function fail(where: string): never {
  throw new Error(`a bug in ${where}`);
}

process.on("SIGUSR2", async () => {
  const socket = await Bun.udpSocket({ hostname: "127.0.0.1", socket: { data: () => fail("a socket callback") } });
  setTimeout(() => {
    queueMicrotask(() => fail("a microtask"));
    void Promise.reject(new Error("a bug in a promise"));
    socket.send("x", socket.port, "127.0.0.1");
    fail("a timer");
  });
});

await (await import("../../../bin/cli-main.ts")).main();

export {};
