import type { ApiState } from "../../agent/http/state.ts";
import { DNS_STATE } from "../../dns/agent/state.ts";
import { VIP_STATE } from "../../l4lb/agent/state.ts";
import { L7_STATE, TLS_STATE } from "../../l7lb/agent/state.ts";
import type { CertificateReport } from "../../l7lb/tls/report.ts";
import { formatList } from "../../lib/log.ts";
import { OVERLAY_STATE } from "../../overlay/agent/state.ts";
import type { Change } from "./history.ts";

export type LocalState = ApiState;

const MAX_LISTED_OBJECTS = 3;

/** Detects the changes on this node that no fact reports: drift repairs and certificate changes. */
export class LocalChanges {
  readonly #state: LocalState;
  readonly #where: string;
  #certificates: ReadonlyMap<string, CertificateReport>;
  #repairs: ReadonlySet<object> = new Set();
  #poolRepairs: ReadonlyMap<string, number> = new Map();

  constructor(state: LocalState, nodeName: string) {
    this.#state = state;
    this.#where = nodeName;
    this.#certificates = this.#indexCertificates();
  }

  /** Returns the changes since the previous call. */
  poll(): Change[] {
    return [...this.#pollRepairs(), ...this.#pollPools(), ...this.#pollCertificates()];
  }

  #pollRepairs(): Change[] {
    const all = [
      ...OVERLAY_STATE.get(this.#state).repaired.map((repair) => ["Overlay", "networks", repair] as const),
      ...(VIP_STATE.read(this.#state)?.current()?.repairs ?? []).map(
        (repair) => ["Virtual IPs", "vips", repair] as const,
      ),
      ...(DNS_STATE.read(this.#state)?.repairs?.() ?? []).map((repair) => ["DNS", "names", repair] as const),
    ];
    const known = this.#repairs;
    this.#repairs = new Set(all.map(([, , repair]) => repair));
    return all.flatMap(([object, link, repair]) => {
      if (known.has(repair)) return [];
      // The list is already truncated, so the number of further objects is unknown.
      const more = repair.objects.length > MAX_LISTED_OBJECTS ? " and more" : "";
      const change = this.#describeRepair(object, link, repair.objects.slice(0, MAX_LISTED_OBJECTS).join(", ") + more);
      return { ...change, at: new Date(repair.at).getTime() };
    });
  }

  #pollPools(): Change[] {
    const before = this.#poolRepairs;
    const pools = [...(L7_STATE.read(this.#state)?.pools() ?? [])];
    this.#poolRepairs = new Map(pools.map(({ name, balancer }) => [name, balancer()?.metrics.repairs ?? 0]));
    return [...this.#poolRepairs].flatMap(([name, count]) =>
      count > (before.get(name) ?? 0) ? this.#describeRepair(`Pool ${name}`, "l7", "HAProxy's state") : [],
    );
  }

  #describeRepair(object: string, link: string, repaired: string): Change {
    const text = `repaired after an external change: ${repaired}`;
    return { kind: "repair", object, text, link, where: this.#where, condition: "degraded" };
  }

  *#pollCertificates(): Generator<Change> {
    const before = this.#certificates;
    this.#certificates = this.#indexCertificates();
    const describe = ({ file, names }: CertificateReport, verb: string, condition: Change["condition"]): Change => {
      const text = `${verb} (${formatList(names, MAX_LISTED_OBJECTS) || "no hostname"})`;
      return {
        kind: "certificate",
        object: `Certificate ${file}`,
        text,
        link: "certificates",
        where: this.#where,
        condition,
      };
    };
    for (const [file, certificate] of this.#certificates) {
      const previous = before.get(file);
      if (previous === undefined) yield describe(certificate, "added", "ok");
      else if (!Bun.deepEquals(previous, certificate)) yield describe(certificate, "replaced", "ok");
    }
    for (const [file, certificate] of before)
      if (!this.#certificates.has(file)) yield describe(certificate, "removed", "degraded");
  }

  #indexCertificates(): ReadonlyMap<string, CertificateReport> {
    return new Map(TLS_STATE.read(this.#state)?.certificates.map((certificate) => [certificate.file, certificate]));
  }
}
