import { type ErrorCode, hasErrno, ignoreErrno, NetError } from "../../lib/error.ts";
import { cString } from "../../lib/formats/bytes.ts";
import { notifyForwardingChange } from "../changes.ts";
import { NETLINK_NETFILTER, Netlink } from "../netlink/netlink.ts";
import { type LibNftables, libNftables, type NftContext, trySystemCall } from "../system/ffi.ts";
import { encodeBatchFrame } from "./batch.ts";
import { readChainRules } from "./chain-rules.ts";
import {
  buildElementsRequest,
  readAllRawElements,
  readChains,
  readElements,
  readSetTypes,
  requireTable,
} from "./dump.ts";
import { buildElementRequests, readRawElements } from "./elements.ts";
import { familyNumber } from "./message.ts";
import type { DirectNftCommand, Nftables, NftCommand, NftElement, NftElementsChange } from "./nftables.ts";
import { readDigest, readGeneration, readOutline } from "./outline.ts";

/**
 * Maps libnftables error text to errno names. The library prints glibc's strerror(3) text, which is always in the C
 * locale because dcos-net never calls setlocale.
 */
const ERRNO_OF_TEXT: readonly (readonly [text: string, errno: string, code: ErrorCode])[] = [
  ["with different declaration", "EOPNOTSUPP", "unsupported"],
  ["File exists", "EEXIST", "already-exists"],
  ["No such file or directory", "ENOENT", "not-found"],
  ["Device or resource busy", "EBUSY", "busy"],
  ["Operation not permitted", "EPERM", "permission"],
  ["Operation not supported", "EOPNOTSUPP", "unsupported"],
  ["Invalid argument", "EINVAL", "invalid"],
  ["Too many links", "EMLINK", "invalid"],
  ["syntax error", "EINVAL", "invalid"],
];

/** Maximum number of characters of commands or nft output to quote in an error. */
const QUOTE_LIMIT = 400;

/** The loaded library and an open context. */
interface LibrarySession {
  readonly library: LibNftables;
  readonly context: NftContext;
}

/** Maximum number of commands to encode directly, which keeps a batch well below the socket's send limit. */
const MAX_DIRECT_COMMANDS = 100;

/** Waits for an RCU grace period (linux/membarrier.h). A packet passes each hook within one read-side section. */
const MEMBARRIER_CMD_GLOBAL = 1;

/**
 * Returns an nftables client for the namespace that `enter` switches to. The socket and the library are opened on first
 * use, because most CNI calls need no firewall.
 *
 * Per-container commands are sent directly over netlink, because initializing libnftables takes 3 ms, which would
 * double the duration of a CNI ADD. A transaction with any text-only command uses the library. Reads also use
 * netlink, because the library reads the whole table at 9 µs per element.
 *
 * A failed transaction costs about 15 ms with or without the library, because the kernel waits for all readers before
 * it rolls back. Callers should therefore check the current state before they write.
 */
export function openNftables(enter: <T>(action: () => T) => T): Nftables & { close(): void } {
  let session: LibrarySession | undefined;
  let socket: Netlink | undefined;
  let isSocketShared = false;
  const library = (): LibrarySession => {
    if (isSocketShared) socket?.drain();
    session ??= openContext(enter);
    return session;
  };
  const close = () => {
    if (session !== undefined) session.library.freeContext(session.context);
    socket?.close();
    [session, socket, isSocketShared] = [undefined, undefined, false];
  };
  const shareSocket = () => {
    close();
    const { captureLibrarySocket } = require("./library-socket.ts") as typeof import("./library-socket.ts");
    socket = Netlink.adopt(captureLibrarySocket(library), NETLINK_NETFILTER);
    isSocketShared = true;
  };
  const getSocket = () => {
    // Each user of a shared socket numbers its own requests, and would misread the other's leftover replies.
    if (isSocketShared) socket?.drain();
    socket ??= enter(() => Netlink.open(NETLINK_NETFILTER));
    return socket;
  };
  return {
    run(commands) {
      if (commands.length === 0) return;
      if (commands.length <= MAX_DIRECT_COMMANDS && commands.every(isDirect)) {
        const requests = commands.map((command) => command.toRequest());
        getSocket().transaction(requests, encodeBatchFrame());
      } else runText(library(), `${commands.join("\n")}\n`);
      notifyForwardingChange();
    },
    transaction(requests) {
      if (!isSocketShared) shareSocket();
      getSocket().transaction(requests, encodeBatchFrame());
      notifyForwardingChange();
    },
    waitForPackets: () => void trySystemCall("membarrier", MEMBARRIER_CMD_GLOBAL),
    elements: (family, table, set) =>
      ignoreMissing(() => {
        const types = readSetTypes(getSocket(), family, table, set);
        if (types === undefined) return listElements(library(), family, table, set);
        return readElements(getSocket(), family, table, set, types);
      }),
    hasTable: (family, table) => ignoreMissing(() => requireTable(getSocket(), family, table)) ?? false,
    chains: (family, table) => ignoreMissing(() => readChains(getSocket(), family, table)),
    findNewStateRule: (isOwnTable) =>
      (require("./state-rules.ts") as typeof import("./state-rules.ts")).findNewStateRule(getSocket(), isOwnTable),
    table: (family, table) => ignoreMissing(() => runText(library(), `list table ${family} ${table}\n`)),
    changeElements(family, table, changes) {
      const tried = (change: NftElementsChange) =>
        `${change.do} ${change.elements.length} elements of set ${family} ${table} ${change.set}`;
      getSocket().transaction(buildElementRequests(familyNumber(family), table, changes, tried), encodeBatchFrame());
      notifyForwardingChange();
    },
    rawElements: (family, table, set) => ignoreMissing(() => readAllRawElements(getSocket(), family, table, set)),
    async rawElementsAsync(family, table, set) {
      const dedicatedSocket = enter(() => Netlink.open(NETLINK_NETFILTER));
      try {
        const request = buildElementsRequest(family, table, set);
        return (await dedicatedSocket.dumpAsync(request, ({ payload }) => readRawElements(payload))).flat();
      } catch (error) {
        if (hasErrno(error, "ENOENT")) return undefined;
        throw error;
      } finally {
        await dedicatedSocket.closeAsync();
      }
    },
    watch(family, table) {
      const { openTableWatch } = require("./watch.ts") as typeof import("./watch.ts");
      return enter(() => openTableWatch(familyNumber(family), table));
    },
    generation: () => readGeneration(getSocket()),
    rules: (family, table, chain) =>
      ignoreMissing(() => readChainRules(getSocket(), familyNumber(family), table, chain)) ?? [],
    outline: (family, table) => ignoreMissing(() => readOutline(getSocket(), familyNumber(family), table)),
    digest: (family, table) => ignoreMissing(() => readDigest(getSocket(), familyNumber(family), table)),
    copyContents(family, table) {
      const { readTableCopy } = require("./table-copy.ts") as typeof import("./table-copy.ts");
      return ignoreMissing(() => readTableCopy(getSocket(), family, table)) ?? [];
    },
    close,
  };
}

function isDirect(command: NftCommand): command is DirectNftCommand {
  return typeof command !== "string" && command.isDirect;
}

function openContext(enter: <T>(action: () => T) => T): LibrarySession {
  const library = libNftables();
  const context = enter(() => library.newContext());
  if (context === undefined) {
    throw new NetError("kernel", {
      tried: "open nftables",
      reason: "libnftables could not open a netlink socket",
      remedy: "run as root",
    });
  }
  return { library, context };
}

/** Runs `text` as one transaction and returns its output. */
function runText({ library, context }: LibrarySession, text: string): string {
  const status = library.run(context, cString(text));
  if (status !== 0) throw nftError(text, library.errors(context));
  return library.output(context);
}

function nftError(text: string, errors: string): NetError {
  const reason = errors.trim() === "" ? "nft gave no reason" : errors.trim();
  const known = ERRNO_OF_TEXT.find(([phrase]) => reason.includes(phrase));
  return new NetError(known?.[2] ?? "kernel", {
    tried: `run nft ${quote(text.trim())}`,
    reason: quote(reason),
    ...(known === undefined ? {} : { errno: known[1] }),
  });
}

function quote(text: string): string {
  const line = text.replaceAll(/\s+/g, " ");
  return line.length <= QUOTE_LIMIT ? line : `${line.slice(0, QUOTE_LIMIT)}…`;
}

function ignoreMissing<T>(action: () => T): T | undefined {
  return ignoreErrno(["ENOENT"], action);
}

/** Slow path for sets that `dump.ts` cannot decode, such as intervals and marks. */
function listElements(nft: LibrarySession, family: string, table: string, set: string): NftElement[] {
  const { readListing } = require("./json.ts") as typeof import("./json.ts");
  nft.library.setJsonOutput(nft.context, true);
  try {
    // libnftables distinguishes sets from maps but the `Nftables` interface does not, so try both commands.
    const listing = ignoreMissing(() => runText(nft, `list set ${family} ${table} ${set}\n`));
    return readListing(JSON.parse(listing ?? runText(nft, `list map ${family} ${table} ${set}\n`)));
  } finally {
    nft.library.setJsonOutput(nft.context, false);
  }
}
