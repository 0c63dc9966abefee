import { zeroCounts } from "../../../diagnosis/traffic/pairs.ts";
import type { PairTraffic, TrafficReport, TrafficService } from "../../../diagnosis/traffic/report.ts";

export const NO_TRAFFIC: TrafficReport = {
  seconds: 0,
  total: zeroCounts(),
  pairs: [],
  other: zeroCounts(),
  history: [],
  nodes: [],
  incomplete: [],
};

/** Returns TCP traffic between two services. */
export function samplePair(client: string, server: string, overrides: Partial<PairTraffic> = {}): PairTraffic {
  const ends = { client: { kind: "service", name: client }, server: { kind: "service", name: server } } as const;
  return { ...ends, protocol: "tcp", port: 80, ...zeroCounts(), ...overrides };
}

/** Runs a sliced computation without yielding. */
export function finish<T>(steps: Iterator<unknown, T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** Describes the services of pairs whose names contain one dot. */
export function listSampleServices(pairs: readonly PairTraffic[]): TrafficService[] {
  const parties = pairs.flatMap(({ client, server }) => [client, server]).filter(({ kind }) => kind === "service");
  return Array.from(new Set(parties.map(({ name }) => name)), (name) => {
    const [service = "", group = ""] = name.split(".");
    return { name, service, group };
  });
}
