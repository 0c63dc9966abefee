import { linesOf } from "./lines.ts";

/**
 * The client and server for vip-nft.ts. `serve ADDRESS PORT` runs an echo server. `client` reads lines of the form
 * `connects ADDRESS PORT COUNT` or `requests ADDRESS PORT COUNT` and prints microseconds per operation.
 */
const [role = "", hostname = "", port = ""] = process.argv.slice(2);
if (role === "serve") await serve();
else for await (const line of linesOf(Bun.stdin.stream())) console.log(await answer(line));

/** Exits when standard input closes, so that the server does not outlive its parent. */
async function serve(): Promise<void> {
  const socket = { data: (peer: Bun.Socket, data: Uint8Array) => void peer.write(data), error: () => undefined };
  Bun.listen({ hostname, port: Number(port), socket });
  console.log("serving");
  for await (const _ of Bun.stdin.stream());
  process.exit();
}

async function answer(line: string): Promise<number> {
  const [what, address = "", to = "", times = ""] = line.split(" ");
  const count = Number(times);
  const start = Bun.nanoseconds();
  if (what === "requests") await requests(address, Number(to), count);
  else for (let done = 0; done < count; done++) await connectOnce(address, Number(to));
  return (Bun.nanoseconds() - start) / count / 1000;
}

/** Connects, then resets the connection to avoid TIME_WAIT. */
function connectOnce(address: string, to: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const socket = {
      open(peer: Bun.Socket) {
        peer.terminate();
        resolve();
      },
      data: () => undefined,
      error: (_: unknown, error: Error) => reject(error),
      connectError: (_: unknown, error: Error) => reject(error),
    };
    Bun.connect({ hostname: address, port: to, socket }).catch(reject);
  });
}

/** Performs `count` one-byte round trips on one connection. */
function requests(address: string, to: number, count: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let left = count;
    const socket = {
      open: (peer: Bun.Socket) => void peer.write("x"),
      data(peer: Bun.Socket) {
        if (--left > 0) {
          peer.write("x");
          return;
        }
        peer.terminate();
        resolve();
      },
      error: (_: unknown, error: Error) => reject(error),
      connectError: (_: unknown, error: Error) => reject(error),
    };
    Bun.connect({ hostname: address, port: to, socket }).catch(reject);
  });
}
