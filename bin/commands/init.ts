import type { Command } from "commander";
import { show } from "../../host/output.ts";
import { parsePrefix } from "../../lib/address.ts";
import type { App } from "../app.ts";
import { integerInRange, repeatable } from "../checked.ts";
import { checkNewHost, selectAdvertiseAddress } from "../membership/new-host.ts";
import { chooseRanges, listUsedRanges, renderOverlayNetwork } from "../membership/ranges.ts";
import { type PlannedFile, planFile, planSettings } from "../membership/settings-file.ts";
import { defaultTaskSettings, describeFiles, formatFiles, type SetupPlan, startMember } from "../membership/start.ts";
import { createInvitation, formatInvitation, ttlOption } from "./token.ts";

interface Options {
  readonly advertiseAddr?: string;
  readonly avoid?: readonly ReturnType<typeof parsePrefix>[];
  readonly ttl: number;
  readonly uses?: number;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

export function addInit(program: Command, app: App): void {
  program
    .command("init")
    .description("create a cluster on this host and print the join command for other hosts")
    .option("--advertise-addr <address>", "address that other hosts connect to; required if this host has several")
    .option(
      "--avoid <subnets...>",
      "subnets that the cluster must not use, such as networks on other hosts",
      repeatable(parsePrefix),
    )
    .addOption(ttlOption("join token lifetime, such as 30m, 2h or 1d"))
    .option("--uses <number>", "maximum number of token uses (default: unlimited)", integerInRange(1, 10_000))
    .option("--dry-run", "show the files without writing them")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
This command checks the kernel, generates the cluster secret, writes the settings, starts the agent
and waits until it is healthy. The host becomes the master: it allocates subnets and can also run
containers. Existing settings are kept, and conflicts are reported. To undo, run \`dcos-net leave\`.`,
    )
    .action((options: Options) => init(app, options));
}

async function init(app: App, options: Options): Promise<void> {
  const { kernel, files, out } = app;
  const { json = false, dryRun = false } = options;
  const host = checkNewHost(app, "create a cluster");
  const address = selectAdvertiseAddress(kernel, options.advertiseAddr, "dcos-net init --advertise-addr");
  const avoided = (options.avoid ?? []).map((prefix) => ({ prefix, by: "another host (--avoid)" }));
  const ranges = chooseRanges([...avoided, ...listUsedRanges(kernel)]);
  for (const reason of ranges.reasons) out.note(reason);
  const secret = planSecretFile(app, `${host.dir}/secret`);
  const network = renderOverlayNetwork(ranges);
  const overlays = network === undefined ? [] : [planOverlayFile(app, `${host.dir}/overlay.json`, network)];
  const [overlay] = overlays;
  const needed = {
    cluster_secret_file: secret.path,
    role: "master",
    overlay_subnets: "yes",
    advertise_address: address,
    l4lb_pool: ranges.pool,
    ...(overlay === undefined ? {} : { overlay_network_file: overlay.path }),
  };
  const settings = planSettings(files, host.configFile, needed, defaultTaskSettings(host));
  const setupPlan: SetupPlan = { settings, others: [secret, ...overlays] };
  const shown = { address, ranges: ranges.reasons, files: describeFiles(setupPlan) };
  if (dryRun) {
    show(out, json, shown, (plan) => formatFiles(plan.files));
    return;
  }
  const status = await startMember(
    app,
    host,
    setupPlan,
    1,
    "check `dcos-net status`, or undo the setup with `dcos-net leave`",
  );
  const invitation = createInvitation(app, host.config, address, options.ttl, options.uses);
  show(out, json, { node: status.node, ...shown, invitation }, () => [
    `${status.node} at ${address} is healthy and is the first node of a new cluster.`,
    ...formatInvitation(invitation),
    `Allow TCP and UDP port ${host.config.gossip_port} and UDP port ${host.config.vxlan_port} between the hosts.`,
  ]);
}

/** Reuses the secret file if it exists. */
function planSecretFile({ files }: App, path: string): PlannedFile {
  const present = files.read(path);
  const generated = `${crypto.getRandomValues(new Uint8Array(32)).toBase64()}\n`;
  return { path, content: present ?? generated, mode: 0o600, isSecret: true, isThere: present !== undefined };
}

function planOverlayFile({ files }: App, path: string, content: string): PlannedFile {
  return planFile(files, { path, content, mode: 0o644 }, "the file already defines different overlays");
}
