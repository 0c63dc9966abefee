import { readFileSync } from "node:fs";
import { parsePolicy } from "../../../policy/document.ts";
import type { Policy, PolicyProtocol, Subject, SubjectPort } from "../../../policy/model.ts";

const DIRECTORY = new URL("../../golden/policy-cases/", import.meta.url).pathname;

export interface CaseProbe {
  readonly client: Subject;
  readonly server: Subject;
  readonly protocol: PolicyProtocol;
  readonly port: number;
  readonly allowed: boolean;
}

export interface CaseStep {
  /** The policies as users write them. */
  readonly documents: readonly unknown[];
  readonly policies: readonly Policy[];
  /** Nine workloads on the nodes `n1` and `n2`. */
  readonly workloads: readonly Subject[];
  readonly probes: readonly CaseProbe[];
}

export interface PolicyCase {
  readonly name: string;
  readonly steps: readonly CaseStep[];
}

interface RawEndpoint {
  readonly framework: string;
  readonly name: string;
  readonly address: string;
  readonly labels: Record<string, string>;
}

interface RawStep {
  readonly policies: unknown[];
  readonly endpoints?: RawEndpoint[];
  readonly expect: { readonly probes: string[]; readonly matrix: string[] }[];
}

/** Loads the truth tables of the Kubernetes end-to-end tests. */
export function loadPolicyCases(): PolicyCase[] {
  const shared: { ports: SubjectPort[]; endpoints: RawEndpoint[] } = JSON.parse(
    readFileSync(`${DIRECTORY}endpoints.json`, "utf8"),
  );
  const toWorkload = ({ address, ...identity }: RawEndpoint): Subject => ({
    ...identity,
    id: `${identity.framework}/${identity.name}`,
    node: `n${Number(address.split(".")[2]) + 1}`,
    network: "dcos",
    groups: [],
    addresses: [address],
    ports: shared.ports,
  });
  const toStep = ({ policies, endpoints = shared.endpoints, expect }: RawStep): CaseStep => {
    const workloads = endpoints.map(toWorkload);
    const probes = expect.flatMap(({ probes, matrix }) => probes.flatMap((port) => toProbes(workloads, port, matrix)));
    return { documents: policies, policies: policies.map(parsePolicy), workloads, probes };
  };
  return readFileSync(`${DIRECTORY}cases.jsonl`, "utf8")
    .trim()
    .split("\n")
    .map((line): { name: string; steps: RawStep[] } => JSON.parse(line))
    .map(({ name, steps }) => ({ name, steps: steps.map(toStep) }));
}

function toProbes(workloads: readonly Subject[], probe: string, matrix: readonly string[]): CaseProbe[] {
  const [protocol, port] = probe.split("/") as [PolicyProtocol, string];
  return workloads.flatMap((client, row) =>
    workloads.flatMap((server, column) => {
      const cell = matrix[row]?.[column];
      return cell === "-" ? [] : { client, server, protocol, port: Number(port), allowed: cell === "." };
    }),
  );
}
