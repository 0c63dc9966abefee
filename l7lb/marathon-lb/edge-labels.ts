import type { LabelProblem, Labels } from "./port.ts";

/** Maps Edge-LB auto pool labels (after `edgelb.<group>.`) to their marathon-lb equivalents. */
const EQUIVALENT_LABELS: Readonly<Record<string, string>> = {
  "frontend.port": "PORT",
  "frontend.certificates": "SSL_CERT",
  "frontend.redirectToHttps": "REDIRECT_TO_HTTPS",
  "backend.balance": "BALANCE",
  "backend.rewriteHttp.sticky": "STICKY",
};
const TYPICAL_PORTS = ["80", "443"];

/**
 * Translates Edge-LB auto pool labels to marathon-lb labels. `edgelb.template` becomes `HAPROXY_GROUP`. Each label
 * group configures one port, selected by name from `ports`.
 */
export function withEdgeLabels(
  labels: Labels,
  ports: readonly (string | undefined)[],
  refuse: (problem: LabelProblem) => void,
): Labels {
  if (labels["edgelb.expose"]?.trim().toLowerCase() !== "true") return labels;
  const names = Object.keys(labels).flatMap(
    (name) => /^edgelb\.([\w-]+)\.(?:frontend|backend)\./.exec(name)?.[1] ?? [],
  );
  const groups = names.length === 0 ? ["__default__"] : [...new Set(names)];
  const translated = groups.flatMap((group) => Object.entries(translateGroup(labels, group, ports, refuse)));
  return { HAPROXY_GROUP: labels["edgelb.template"] ?? "default", ...Object.fromEntries(translated), ...labels };
}

function translateGroup(
  labels: Labels,
  group: string,
  ports: readonly (string | undefined)[],
  refuse: (problem: LabelProblem) => void,
): Labels {
  const readField = (field: string): string => labels[`edgelb.${group}.${field}`]?.trim() ?? "";
  const name = readField("backend.portName");
  const index = name === "" ? 0 : ports.indexOf(name);
  if (index < 0) {
    const label = `edgelb.${group}.backend.portName`;
    refuse({ label, problem: "does not match any task port", remedy: "use the name of a task port", closes: false });
    return {};
  }
  const equivalents = Object.entries(EQUIVALENT_LABELS).map(([field, label]) => [label, readField(field)] as const);
  const isTcp = /^(?:TCP|TLS)$/i.test(readField("frontend.protocol"));
  const [unsupported] = /\b(?:hostReg|pathEnd|pathReg)(?=:)/.exec(readField("frontend.rules")) ?? [];
  if (unsupported !== undefined) {
    const [label, problem] = [
      `edgelb.${group}.frontend.rules`,
      `uses ${unsupported}, which is not supported in labels`,
    ];
    refuse({ label, problem, remedy: "use hostEq (*.example.com) and pathBeg, or a pool definition", closes: false });
    return {};
  }
  const rules = isTcp ? { MODE: "tcp" } : translateRules(readField("frontend.rules") || "pathBeg:/");
  if (rules === undefined) {
    const [label, problem] = [`edgelb.${group}.frontend.rules`, "uses different paths for different hostnames"];
    refuse({ label, problem, remedy: "use a separate label group for each hostname and path", closes: false });
    return {};
  }
  const [from = "", to = ""] = readField("backend.rewriteHttp.path").split(":");
  const all = [
    ...equivalents,
    ...Object.entries(rules),
    ...Object.entries({ HTTP_BACKEND_PROXYPASS_PATH: from, HTTP_BACKEND_PROXYPASS_TO: to }),
  ];
  const isSet = ([label, value]: readonly [string, string]): boolean => {
    // `$AUTOCERT` is redundant, because the HTTPS port falls back to a self-signed certificate.
    return value !== "" && value !== "$AUTOCERT" && !(label === "PORT" && TYPICAL_PORTS.includes(value));
  };
  return Object.fromEntries(all.filter(isSet).map(([label, value]) => [`HAPROXY_${index}_${label}`, value]));
}

/** Parses `hostEq:a.example|pathBeg:/a,hostEq:b.example|pathBeg:/a`. Returns undefined if paths differ by hostname. */
function translateRules(text: string): Labels | undefined {
  const rules = text.split(",").map((rule) => {
    const parts = rule.split("|").map((part) => [part.split(":")[0]?.trim(), part.slice(part.indexOf(":") + 1).trim()]);
    const { hostEq = "*", pathBeg = "/" } = Object.fromEntries(parts) as Partial<Record<string, string>>;
    return { hostEq, pathBeg };
  });
  const hosts = [...new Set(rules.map(({ hostEq }) => hostEq))];
  const paths = [...new Set(rules.map(({ pathBeg }) => pathBeg))];
  if (hosts.length * paths.length !== rules.length) return undefined;
  return { VHOST: hosts.join(","), PATH: paths.join() === "/" ? "" : paths.join(" ") };
}
