import { age } from "../../lib/age.ts";
import type { DetourSeen, DropperSeen, MissingSeen, PathSeen } from "../observations.ts";
import { CLOCK_MS } from "../paths/path.ts";
import type { Found, Row } from "../row.ts";

/** Share of probes that may be lost before anybody notices; more than the second makes transfers crawl. */
const LOSS = { degraded: 0.05, failing: 0.1 } as const;
const JUDGED_BY = 20;
/** A probe of the other side that came so lately shows that its direction works. */
const HEARD_MS = 15_000;

/** The ways between this node and the others. */
export const PATH_ROWS: readonly Row[] = [
  {
    kind: "cut-off",
    severity: "failing",
    hides: ["node-missing", "tunnel-silent"],
    *find({ cluster, missing = [] }) {
      const others = cluster?.others ?? 0;
      if (others < 2 || missing.length < others || missing.some(({ answersPings }) => answersPings)) return;
      yield {
        object: "this node",
        cause: `none of the ${others} other nodes answers`,
        remedy: "look at this host's own network: `ip -br address`, `ip route`, `dcos-net status` on another node",
        impact: "containers here reach no other node",
      };
    },
  },
  {
    kind: "node-missing",
    severity: "degraded",
    hides: ["tunnel-silent"],
    *find({ missing = [] }) {
      for (const seen of missing) {
        const { node, name, since, tasks } = seen;
        const lost = tasks === 0 ? "" : `; virtual IPs send nothing to its ${tasks === 1 ? "task" : `${tasks} tasks`}`;
        yield { object: `node ${name}`, ...whyMissing(seen, lost), since, owner: node, scope: node };
      }
    },
  },
  {
    kind: "detour",
    severity: "failing",
    hides: ["tunnel-silent", "tunnel-lossy", "tunnel-narrow"],
    *find({ detours = [] }) {
      for (const seen of detours) {
        yield {
          object: seen.subnet,
          cause: detourCause(seen),
          remedy: detourRemedy(seen),
          impact: `containers here don't reach those of ${seen.name}`,
          scope: seen.node,
        };
      }
    },
  },
  {
    kind: "tunnel-silent",
    severity: "failing",
    hides: ["tunnel-lossy", "tunnel-narrow"],
    *find({ paths = [], cluster }) {
      const why = cluster?.isStatic === true ? "its host is off, or" : "its host is alive, but";
      for (const path of paths) {
        if (path.silentMs === undefined || path.hidesPings) continue;
        const comes = path.heardMs !== undefined && path.heardMs < HEARD_MS;
        yield {
          object: `tunnel to ${path.name}`,
          cause: comes
            ? `what ${path.name} sends arrives here, but nothing that is sent there comes back`
            : `${why} nothing passes through the tunnel in either direction`,
          remedy: `\`dcos-net status\` on ${path.name} names a rule that drops it there; if there is none, let UDP port 64000 pass the firewalls between the two`,
          impact: `containers here don't reach those of ${path.name}`,
          owner: path.node,
          scope: path.node,
        };
      }
    },
  },
  {
    kind: "tunnel-lossy",
    severity: "degraded",
    *find({ paths = [], droppers = [] }) {
      for (const path of paths) {
        const share = path.lost / path.sent;
        if (path.sent < JUDGED_BY || share < LOSS.degraded || path.hidesPings) continue;
        yield {
          object: `tunnel to ${path.name}`,
          ...withSuspect(
            {
              cause: `${path.lost} of the last ${path.sent} probes there and back were lost`,
              remedy: `see on both hosts whether a link counts errors: \`ip -s link\`; \`dcos-net status\` on ${path.name} names a rule that drops there`,
            },
            droppers,
          ),
          ...(share >= LOSS.failing && {
            severity: "failing",
            impact: `connections to containers of ${path.name} are slow, or break`,
          }),
          scope: path.node,
        };
      }
    },
  },
  {
    kind: "tunnel-narrow",
    severity: "failing",
    *find({ paths = [], droppers = [] }) {
      for (const { name, node, full } of paths) {
        // Where the largest packet that passes is known, the routes there carry it, and nobody notices.
        if (full === undefined || full.passes || full.most !== undefined) continue;
        const { bytes } = full;
        yield {
          object: `tunnel to ${name}`,
          ...withSuspect(
            {
              cause: `packets of ${bytes} bytes don't pass, small ones do: the path takes less than the links say`,
              remedy: `set \`overlay_mtu\` to 1280 on all nodes and restart their agents: \`systemctl restart dcos-net-agent\`; containers take it when they are started anew`,
            },
            droppers,
          ),
          impact: `connections to containers of ${name} open, but larger answers never come`,
          scope: node,
        };
      }
    },
  },
  {
    kind: "clock",
    severity: "degraded",
    *find({ paths = [] }) {
      const known = paths.filter(({ clockMs }) => clockMs !== undefined);
      const off = known.filter(({ clockMs = 0 }) => Math.abs(clockMs) > CLOCK_MS);
      // Where most others agree with each other, and not with this node, it is the one.
      const isOurs = off.length > 1 && off.length > known.length / 2;
      for (const path of isOurs ? off.slice(0, 1) : off) yield clockFinding(path, isOurs);
    },
  },
];

/** A firewall rule with a condition that only the kernel can judge may be the cause. */
function withSuspect(found: Pick<Found, "cause" | "remedy">, droppers: readonly DropperSeen[]) {
  const suspect = droppers.find(({ isCertain, traffic }) => !isCertain && traffic === "tunnel");
  if (suspect === undefined) return found;
  const { family, table, chain, handle, text } = suspect;
  return {
    cause: `${found.cause}; rule \`${text}\` of this host may drop them`,
    remedy: `take the rule away: \`nft delete rule ${family} ${table} ${chain} handle ${handle}\``,
  };
}

function whyMissing({ name, address, answersPings, port, gossipPort, node }: MissingSeen, lost: string) {
  if (answersPings === undefined) {
    return { cause: `gossip doesn't reach it (${address})${lost}`, remedy: "wait some seconds: it is being looked at" };
  }
  if (!answersPings) {
    return {
      cause: `its host doesn't answer at ${address}: it is off, its cable is out, or it has another address${lost}`,
      remedy: `switch it on; if it is gone for good, \`dcos-net node forget ${node}\``,
    };
  }
  if (port === "ECONNREFUSED") {
    return {
      cause: `its host answers, but no agent runs there${lost}`,
      remedy: `on ${name}: \`systemctl restart dcos-net-agent\``,
    };
  }
  const what = port === "connected" ? "UDP" : "TCP and UDP";
  return {
    cause: `its host answers, but ${what} port ${gossipPort} is dropped on the way${lost}`,
    remedy: `\`dcos-net status\` on ${name} names a rule that drops it there; if there is none, let the port pass the firewalls between the two`,
  };
}

function detourCause({ name, link, route, rule }: DetourSeen): string {
  const how = [
    ...(rule === undefined ? [] : [`rule ${rule.priority} of \`ip rule\``]),
    ...(route === undefined ? [] : [`route \`${route}\``]),
  ].join(" and ");
  const where = link === undefined ? "are refused" : `leave by ${link}`;
  return `packets for ${name}'s containers ${where} instead of the tunnel${how === "" ? "" : `, because of ${how}`}`;
}

/** A rule before the one in the way keeps that for everything else, such as a VPN. */
function detourRemedy({ range, rule, route, table }: DetourSeen): string {
  if (rule !== undefined) {
    const priority = Math.max(1, rule.priority - 1);
    return `look overlay addresses up first: \`ip rule add priority ${priority} to ${range} lookup main\`; and take ${range} out of what that program, a VPN mostly, wants`;
  }
  if (route === undefined) {
    return "find the route that refuses them, and remove it: `ip route show table all | grep -E '^(blackhole|unreachable|prohibit)'`";
  }
  return `remove it: \`ip route del ${route}${table === undefined || table === 254 ? "" : ` table ${table}`}\`; and take ${range} out of what the program that made it wants`;
}

function clockFinding({ name, node, clockMs = 0 }: PathSeen, isOurs: boolean) {
  const by = age(Math.abs(clockMs));
  const isAhead = isOurs ? clockMs < 0 : clockMs > 0;
  return {
    object: isOurs ? "this node's clock" : `clock of ${name}`,
    cause: `it is ${by} ${isAhead ? "ahead of" : "behind"} ${isOurs ? "the others" : "this node's"}`,
    remedy: `${isOurs ? "" : `on ${name}: `}\`timedatectl set-ntp true\`, or set it by hand`,
    ...(!isOurs && { owner: node }),
    scope: node,
  };
}
