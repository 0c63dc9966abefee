import { linesOf } from "./lines.ts";

/**
 * The client and server for vip-socket.ts. `serve` runs an echo server on loopback and prints its port. `client` reads
 * lines of the form `connects HOST PORT COUNT` or `requests HOST PORT COUNT` and prints nanoseconds per operation.
 */
const [role] = process.argv.slice(2);
if (role === "serve") serve();
else for await (const line of linesOf(Bun.stdin.stream())) console.log(await answer(line));

function serve(): void {
  const { port } = Bun.listen({
    hostname: "127.0.0.1",
    port: 0,
    socket: {
      data: (socket, data) => void socket.write(data),
      error: () => undefined,
    },
  });
  console.log(port);
}

async function answer(line: string): Promise<number> {
  const [what, hostname = "", port = "", times = ""] = line.split(" ");
  const count = Number(times);
  const start = Bun.nanoseconds();
  await (what === "connects" ? connects : requests)(hostname, Number(port), count);
  return (Bun.nanoseconds() - start) / count;
}

/** Opens connections sequentially and resets each to avoid TIME_WAIT. */
function connects(hostname: string, port: number, count: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let left = count;
    const next = (): void => {
      if (left-- === 0) {
        resolve();
        return;
      }
      Bun.connect({
        hostname,
        port,
        socket: {
          open(socket) {
            socket.terminate();
            next();
          },
          data: () => undefined,
          error: (_, error) => reject(error),
          connectError: (_, error) => reject(error),
        },
      }).catch(reject);
    };
    next();
  });
}

/** Performs `count` one-byte round trips on one connection. */
function requests(hostname: string, port: number, count: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let left = count;
    Bun.connect({
      hostname,
      port,
      socket: {
        open: (socket) => void socket.write("x"),
        data(socket) {
          if (--left > 0) {
            socket.write("x");
            return;
          }
          socket.terminate();
          resolve();
        },
        error: (_, error) => reject(error),
        connectError: (_, error) => reject(error),
      },
    }).catch(reject);
  });
}
