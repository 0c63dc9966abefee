import { isShipped } from "./layers.ts";
import { importsOf, type SourceFile, withoutComments } from "./source.ts";

const OWNER = "kernel/packet-path/conntrack/";
/** The owner's files that only the listed file outside it may import. */
const PRIVATE_FILES: Readonly<Record<string, string | undefined>> = {
  [`${OWNER}messages.ts`]: undefined,
  [`${OWNER}client.ts`]: "kernel/netfilter.ts",
};

const WRITES: readonly RegExp[] = [
  // The deleting methods of `Conntrack`. Unlike the method of a Map or Set, `delete` takes a family and a filter.
  /[cC]onntrack\??\.delete\b|\.delete(?:Async|Unanswered)\b|\.delete\(\s*(?:[46]|[\w.]*[fF]amily)\s*,/,
  /\{[^{}]*\bdelete\w*\b[^{}]*\}\s*=\s*[\w.#]*[cC]onntrack\b/,
  // `ConntrackEntries.update`
  /[eE]ntries\??\.update\b|\.update\([^()]*\{[^()]*\b(?:tcpFlags|timeoutSeconds)\b/,
  /\bIPCTNL_MSG_CT_(?:NEW|DELETE)\b/,
  // The kernel functions with which an eBPF program changes an entry.
  /\bbpf_(?:ct_(?:insert|set|change)\w*|(?:skb|xdp)_ct_alloc)\b/,
];
/** Starts a conntrack request of any type, so only the readers may use it besides the owner. */
const RAW_REQUEST = /^import \{[^}]*\b(?:startRequest|writeTuple)\b[^}]*\} from "[^"]*\/conntrack\//m;

/** Finds the code that creates, updates or deletes conntrack entries outside their owner. */
export function checkConntrackWrites(files: readonly SourceFile[]): string[] {
  return files
    .filter((file) => isShipped(file) && !file.path.startsWith(OWNER))
    .flatMap((file) => {
      const code = withoutComments(file.text);
      const writes = [...WRITES, RAW_REQUEST].flatMap((pattern) => pattern.exec(code)?.[0] ?? []);
      const imports = importsOf(file).flatMap(({ target = "" }) =>
        target in PRIVATE_FILES && PRIVATE_FILES[target] !== file.path ? target : [],
      );
      return [...writes, ...imports].slice(0, 1).map((found) => `${file.path} uses ${found}: call ${OWNER} instead`);
    });
}
