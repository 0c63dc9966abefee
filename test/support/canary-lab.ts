import { readFileSync } from "node:fs";
import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import type { CheckKind, CheckReport } from "../../diagnosis/canary/report.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { retry } from "./wait.ts";

/** The checks that need neither an upstream nor a task. */
export const CLUSTER_CHECKS: readonly CheckKind[] = ["dns", "peer", "vip", "host-port", "masquerade"];

/** A lab with helpers that read the canaries' results. */
export class CanaryLab extends ClusterLab {
  shell(host: number, script: string): Promise<string> {
    return this.onHost(host, "bash", "-ec", script);
  }

  agentStatus(host: number): AgentStatus {
    return JSON.parse(readFileSync(`${this.config(host)["run_dir"]}/status.json`, "utf8")) as AgentStatus;
  }

  check(host: number, kind: CheckKind): CheckReport | undefined {
    return this.agentStatus(host).canary?.checks.find((check) => check.kind === kind);
  }

  findings(host: number): readonly Finding[] {
    return this.agentStatus(host).findings ?? [];
  }

  /** Waits until traffic that is sent after this call has verified each kind. */
  verifies(host: number, kinds: readonly CheckKind[]): Promise<void> {
    const since = Date.now();
    return retry(() => {
      for (const check of kinds.map((kind) => this.check(host, kind))) {
        expect(check?.state, JSON.stringify([check, this.findings(host)])).to.equal("verified");
        expect(Date.parse(check?.verifiedAt ?? "")).to.be.above(since);
      }
    });
  }

  skips(host: number, kind: CheckKind, reason: RegExp): Promise<void> {
    return retry(() => {
      expect(this.check(host, kind)).to.include({ state: "not-checked" });
      expect(this.check(host, kind)?.detail).to.match(reason);
    });
  }

  /** Changes settings and restarts the agent. */
  async restartWith(host: number, settings: Readonly<Record<string, string>>): Promise<void> {
    await this.signal(host, "SIGTERM");
    this.configure(host, { ...this.config(host), ...settings });
    await this.start(host);
  }
}
