import type { Cancel, Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import type { SendCommand } from "./control.ts";

const RESPONSE_TIMEOUT_MS = 10_000;

/** Sends commands over a Unix socket. HAProxy closes the connection after responding. */
export function createSocketSender(clock: Clock): SendCommand {
  return (socket, command) => {
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const chunks: Uint8Array[] = [];
    let rest = new TextEncoder().encode(`${command}\n`);
    const fail = (reason: string): void => {
      reject(new NetError("unavailable", { tried: `query HAProxy at ${socket}`, reason }));
    };
    const send = (to: Bun.Socket): void => {
      if (rest.length === 0) return;
      rest = rest.subarray(Math.max(0, to.write(rest)));
      // The master CLI keeps the connection open until the client shuts down its write side.
      if (rest.length === 0) to.shutdown();
    };
    const connecting = Bun.connect({
      unix: socket,
      socket: {
        open: send,
        drain: send,
        data: (_, chunk) => void chunks.push(new Uint8Array(chunk)),
        close: () => resolve(Buffer.concat(chunks).toString()),
        error: (_, error) => fail(error.message),
        connectError: (_, error) => fail(error.message),
      },
    });
    const cancel = clock.schedule(RESPONSE_TIMEOUT_MS, () => {
      fail(`no response within ${RESPONSE_TIMEOUT_MS / 1000} s`);
      void connecting.then((open) => open.terminate()).catch(() => {});
    });
    connecting.catch((error: unknown) => fail(error instanceof Error ? error.message : String(error)));
    return promise.finally(cancel);
  };
}

/** Holds an idle connection, and calls `onEnd` once when it ends or fails. `wasOpen` is false if it never opened. */
export function watchSocket(socket: string, onEnd: (wasOpen: boolean) => void): Cancel {
  let [wasOpen, isWatching] = [false, true];
  const end = (): void => {
    if (!isWatching) return;
    isWatching = false;
    onEnd(wasOpen);
  };
  const open = (): void => {
    wasOpen = true;
  };
  const connecting = Bun.connect({ unix: socket, socket: { open, data() {}, close: end, error: end } });
  connecting.catch(end);
  return () => {
    isWatching = false;
    connecting.then((connection) => connection.terminate()).catch(() => {});
  };
}
