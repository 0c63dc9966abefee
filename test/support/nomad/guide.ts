import type { SystemdHost } from "../../hosts/systemd-host.ts";
import { parseSteps, type Step } from "../manual/manual.ts";
import { asOperator, waitForClient } from "./cluster.ts";

export const NOMAD_GUIDE = "docs/guides/nomad.md";

/** Runs all steps of the guide on two Nomad clients. A step without a host runs on both. */
export async function followGuide(first: SystemdHost, second: SystemdHost): Promise<void> {
  await runSteps(parseSteps(NOMAD_GUIDE), first, second);
}

/** Connects a Nomad client to an existing dcos-net cluster, as the guide does. */
export async function connectClient(host: SystemdHost): Promise<void> {
  const steps = parseSteps(NOMAD_GUIDE);
  const findStep = (text: string) => steps.findIndex(({ command }) => command.includes(text));
  await runSteps(steps.slice(findStep("cni_config_dir"), findStep("api.nomad.hcl")), host, host);
}

async function runSteps(steps: readonly Step[], first: SystemdHost, second: SystemdHost): Promise<void> {
  let token = "";
  for (const { host: name, command } of steps) {
    for (const host of name === undefined ? new Set([first, second]) : [name === "node-a" ? first : second]) {
      const output = await host.must(asOperator(command.replace("--token TOKEN", `--token ${token}`)));
      token = /--token (\S+)/.exec(output)?.[1] ?? token;
      if (command === "systemctl restart nomad") await waitForClient(host);
    }
  }
}
