import type { Finding } from "../../../agent/health/finding.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { eventually } from "../lab/lab.ts";
import { HANG_MS } from "../wait.ts";

/** Runs a script on a host and returns its output. Throws if the script fails. */
type Shell = (script: string) => Promise<string>;

/** Returns the commands in a remedy. An option in backticks, such as `--force`, is not a command. */
export function listCommands(remedy: string): string[] {
  return Array.from(remedy.matchAll(/`([^`-][^`]*)`/g), ([, command = ""]) => command);
}

interface Status {
  readonly healthy: boolean;
  readonly findings: readonly Finding[];
}

/** Follows the remedies that `dcos-net status` prints on one host. */
export class Remedies {
  readonly #shell: Shell;

  constructor(shell: Shell) {
    this.#shell = shell;
  }

  static inLab(lab: ClusterLab, host: number): Remedies {
    return new Remedies((script) => lab.onHost(host, "bash", "-c", script));
  }

  static on(host: { must: Shell }): Remedies {
    return new Remedies((script) => host.must(script));
  }

  async #status(): Promise<Status> {
    const { healthy, findings } = JSON.parse(await this.#shell("dcos-net status --json || true"));
    return { healthy, findings };
  }

  async findings(): Promise<readonly Finding[]> {
    return (await this.#status()).findings;
  }

  /** Waits for a finding of this kind whose remedy matches. */
  async #awaitFinding(kind: string, isWanted: (remedy: string) => boolean): Promise<Finding> {
    const matches = (finding: Finding) => finding.kind === kind && isWanted(finding.remedy);
    const read = () => this.findings();
    return (await eventually(HANG_MS, read, (all) => all.some(matches))).find(matches) as Finding;
  }

  /** Waits for a finding of this kind that prints a command that starts with `prefix`, and returns the command. */
  async command(kind: string, prefix: string): Promise<string> {
    const find = (remedy: string) => listCommands(remedy).find((command) => command.startsWith(prefix));
    return find((await this.#awaitFinding(kind, (remedy) => find(remedy) !== undefined)).remedy) as string;
  }

  /** Runs the printed command with values for its placeholders, and returns its output. */
  async run(kind: string, prefix: string, values: Readonly<Record<string, string>> = {}): Promise<string> {
    const printed = await this.command(kind, prefix);
    return this.#shell(Object.entries(values).reduce((text, [name, value]) => text.replace(name, value), printed));
  }

  /** Runs the printed command, and waits until the finding is gone and the node is healthy. */
  async apply(kind: string, prefix: string, values: Readonly<Record<string, string>> = {}): Promise<void> {
    await this.run(kind, prefix, values);
    await this.awaitResolved(kind);
  }

  /** Like {@link apply}, for a remedy in prose. `act` must do only what the text that matches `advice` says. */
  async follow(kind: string, advice: RegExp, act: (finding: Finding) => unknown): Promise<void> {
    await act(await this.#awaitFinding(kind, (remedy) => advice.test(remedy)));
    await this.awaitResolved(kind);
  }

  async awaitResolved(kind: string): Promise<void> {
    await eventually(
      HANG_MS,
      () => this.#status(),
      ({ healthy, findings }) => healthy && findings.every((finding) => finding.kind !== kind),
    );
  }
}
