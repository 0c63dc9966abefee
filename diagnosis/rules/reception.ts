import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { isCutOff } from "../../agent/health/unreachable.ts";
import type { Observations } from "../observations.ts";

/** The symptoms of a host that receives nothing. Their fixes point to other nodes and resolvers. */
const CONSEQUENCES = [
  "cut-off",
  "node-missing",
  "tunnel-silent",
  "tunnel-lossy",
  "no-master",
  "traffic-fails",
  "client-fails",
  "upstreams-dead",
  "upstream",
];
/** A peer that became unreachable in this period around a program's attachment is attributed to the program. */
const COINCIDENCE_MS = { before: 3000, after: 30_000 } as const;

/** Rules for a host whose own kernel keeps it from receiving packets. */
export const RECEPTION_RULES: readonly DiagnosisRule<Observations>[] = [
  {
    kind: "local-rule-missing",
    severity: "failing",
    suppresses: CONSEQUENCES,
    *find({ undeliveredAddresses = [] }) {
      for (const { address, isNodeAddress, earlierRule } of undeliveredAddresses) {
        const problem =
          earlierRule === undefined
            ? "the policy routing rule `lookup local` is missing"
            : `policy routing rule \`${earlierRule}\` comes before the rule \`lookup local\``;
        const command = `ip ${address.includes(":") ? "-6 " : ""}rule add pref 0 lookup local`;
        yield {
          object: `address ${address}`,
          cause: `${problem}, so this host does not accept packets for its own address`,
          remedy: `restore the rule: \`${command}\`; then find the program that changed the rules, such as systemd-networkd with ManageForeignRoutingPolicyRules=yes`,
          ...(isNodeAddress
            ? { impact: "other nodes cannot reach this node" }
            : { severity: "degraded", suppresses: [] }),
        };
      }
    },
  },
  {
    kind: "uplink-xdp",
    severity: "failing",
    suppresses: CONSEQUENCES,
    *find(observations) {
      const { uplinkProgram, uplink, missing = [] } = observations;
      if (uplinkProgram === undefined || uplink?.isRunning === false || !isCutOff(observations)) return;
      const { link, mode, id, name, attachedAt = Number.NEGATIVE_INFINITY } = uplinkProgram;
      const program = `XDP program ${name ? `${name} ` : ""}(ID ${id})`;
      // The program can be a firewall, so a command that detaches it could admit any traffic.
      const remedy = `detach it (mode ${mode}), or stop the process that attached it`;
      // The kernel does not report a program's verdicts, so only the timing separates it from a failure elsewhere.
      const delay = Math.max(...missing.map(({ since }) => since)) - attachedAt;
      yield delay >= -COINCIDENCE_MS.before && delay <= COINCIDENCE_MS.after
        ? {
            object: `link ${link}`,
            cause: `no other node has responded since ${program} was attached; the program can drop packets before the firewall sees them`,
            remedy: `make the program pass the cluster's traffic; if it is not needed, ${remedy}`,
            impact: "this node cannot reach any other node",
          }
        : {
            object: `link ${link}`,
            cause: `no other node responds, and ${program} can drop packets before the firewall sees them`,
            remedy: `if the other nodes are running and the program is a leftover, ${remedy}`,
            severity: "notice",
            suppresses: [],
          };
    },
  },
];
