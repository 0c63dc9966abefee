import type { Tuple } from "../../kernel/conntrack/linux.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { Connection } from "./kernel/model.ts";

const MAX_FILE_BYTES = 8 << 20;
const TCP = 6;
const TUPLE = /^(\S+) (\d{1,5}) (\S+) (\d{1,5})$/;

/** Passes the released TCP connections whose timeouts still need checks to the agent's next run. */
export class WatchFile {
  constructor(
    private readonly files: Files,
    private readonly path: string,
  ) {}

  /** Skips damaged lines. */
  *load(): Generator<Connection> {
    for (const line of new TextDecoder().decode(this.files.read(this.path, MAX_FILE_BYTES)).split("\n")) {
      const [original, reply] = line.split(",").map(parseTuple);
      if (original !== undefined && reply !== undefined) yield { original, reply };
    }
  }

  /** Removes the file if there are no connections. */
  *save(connections: Iterable<Connection>): Generator<void> {
    let text = "";
    for (const { original, reply } of connections) {
      text += `${formatTuple(original)},${formatTuple(reply)}\n`;
      yield;
    }
    if (text === "") this.files.remove(this.path);
    else this.files.replace(this.path, text, 0o600);
  }
}

function formatTuple({ source, sourcePort, destination, destinationPort }: Tuple): string {
  return `${formatIp(source)} ${sourcePort} ${formatIp(destination)} ${destinationPort}`;
}

function parseTuple(text: string): Tuple | undefined {
  const [, from = "", fromPort, to = "", toPort] = TUPLE.exec(text) ?? [];
  const [source, destination] = [tryParseIp(from), tryParseIp(to)];
  if (source === undefined || destination?.family !== source.family) return undefined;
  return { protocol: TCP, source, destination, sourcePort: Number(fromPort), destinationPort: Number(toPort) };
}
