import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { ClusterLab } from "./cluster-lab.ts";
import { eventually, type Finished } from "./lab.ts";
import { HANG_MS, REPLY_SECONDS } from "./wait.ts";

/** A lab cluster with helpers for the policy commands. */
export class PolicyCommandLab extends ClusterLab {
  /** Starts a task whose web server listens on port 80. */
  async serve(host: number, name: string, ...options: string[]): Promise<void> {
    const server = ["dcos-net", "lab", "serve", "--port", "80"];
    await this.labs.ok("lab", "run", "--node", String(host), "--name", name, ...options, "--", ...server);
  }

  /** Runs a command line without quoted words. */
  run(host: number, line: string): Promise<Finished> {
    return this.tryCommand(host, ...line.split(" "));
  }

  /** Repeats a command until its output matches. */
  prints(host: number, line: string, pattern: RegExp): Promise<Finished> {
    return eventually(
      HANG_MS,
      () => this.run(host, line),
      ({ stdout }) => pattern.test(stdout),
    );
  }

  apply(host: number, text: string, ...options: string[]): Promise<Finished> {
    const file = join(this.labs.root, "lab", "policy.yaml");
    writeFileSync(file, text);
    return this.tryCommand(host, "policy", "apply", file, "--wait", String(HANG_MS / 1000), ...options);
  }

  /** Waits until requests from one container to another succeed, or are refused. */
  async expectConnection(from: string, to: string, outcome: "allowed" | "refused"): Promise<void> {
    const url = `http://${await this.addressOf(to)}/`;
    const fetch = ["dcos-net", "lab", "fetch", "--timeout", String(REPLY_SECONDS), url];
    await eventually(
      HANG_MS,
      () => this.labs.exec({ name: from }, ...fetch),
      ({ status }) => (status === 0) === (outcome === "allowed"),
    );
  }
}
