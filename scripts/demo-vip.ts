/** The helpers that demo.ts passes to each part of the demo. */
export interface DemoTools {
  readonly executable: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly limitMs: number;
  readonly printHeading: (text: string) => void;
  /** Runs a dcos-net command. If `shown` is true, prints the command and its output. */
  readonly run: (
    args: readonly string[],
    shown: boolean,
  ) => Promise<{ readonly status: number; readonly output: string }>;
  /** Runs a command, and fails unless it exits 0 and its output matches `wanted`. */
  readonly step: (args: readonly string[], wanted: RegExp) => Promise<string>;
  readonly fail: (reason: string) => never;
  readonly lab: (verb: string, ...args: string[]) => string[];
  readonly inside: (container: string, ...command: string[]) => string[];
  readonly fetch: (...args: string[]) => string[];
}

const URL_OF_VIP = "http://web.lab.l4lb.thisdcos.directory/";
/** Labels that expose the instances through the layer 7 load balancer. */
export const LABELS = ["HAPROXY_GROUP=external", "HAPROXY_0_VHOST=*"].flatMap((label) => ["--label", label]);

/** Load balances across three instances, and stops one of them under load. */
export async function showVip(tools: DemoTools): Promise<void> {
  const { printHeading, run, step, lab, inside, fetch } = tools;
  printHeading("Layer 4 load balancing: a label puts three instances on three hosts behind one virtual IP");
  for (const number of ["1", "2", "3"]) {
    const named = ["--node", number, "--name", `shop${number}`, "--task", "shop", "--vip", "web:80", ...LABELS];
    const serve = ["dcos-net", "lab", "serve", "--port", "80", "--text", `shop${number}`];
    await step(lab("run", ...named, "--", ...serve), /runs on/);
    await run(inside(`shop${number}`, ...fetch("--wait", "60", "http://127.0.0.1/")), false);
  }
  const onHost2 = (...command: string[]) => lab("exec", "--node", "2", "--", "dcos-net", ...command);
  await until(tools, onHost2("vip", "ls"), /web\.lab\.l4lb\.thisdcos\.directory:80 +tcp .* 6\/6 .*ok$/m);

  printHeading("Send 30 requests to the virtual IP; the client's host selects an instance for each");
  const requestCommand = (count: number) =>
    inside("client", ...fetch("--resolver", "198.51.100.1", "--count", String(count), URL_OF_VIP));
  checkResponses(tools, (await run(requestCommand(30), false)).output, 30, ["shop1", "shop2", "shop3"]);

  printHeading("Send 1000 more requests while stopping the instance on host 2");
  const response = await runUnderLoad(tools, 1000, "shop2", async () => {
    await step(lab("stop", "--name", "shop2"), /^shop2 is stopped$/);
  });
  checkResponses(tools, response, 1000, ["shop1", "shop2", "shop3"]);
  checkResponses(tools, (await run(requestCommand(30), false)).output, 30, ["shop1", "shop3"]);

  printHeading("Trace the virtual IP, then block one instance with a firewall and trace again");
  await step(onHost2("trace", "vip", "web.lab"), /all hops are ok$/);
  const firewall = "add table inet t; add chain inet t c { type filter hook input priority 0; policy drop; }";
  await step(lab("exec", "--name", "shop3", "--", "nft", firewall), /^$/);
  await fails(tools, onHost2("trace", "vip", "web.lab"), /first broken hop: backend: .*shop3.* does not respond/);
  await step(lab("exec", "--name", "shop3", "--", "nft", "delete table inet t"), /^$/);
}

/**
 * Sends `count` requests and returns their output. Calls `act` as soon as the instance named `leaving` has answered a
 * request.
 */
export async function runUnderLoad(
  tools: DemoTools,
  count: number,
  leaving: string,
  act: () => Promise<void>,
  target: readonly string[] = [URL_OF_VIP],
): Promise<string> {
  const { executable, environment, inside, fetch } = tools;
  const args = inside("client", ...fetch("--resolver", "198.51.100.1", "--count", String(count), ...target));
  // Each request has its own timeout. The total time is unlimited, so that the demo also passes on slow machines.
  const child = Bun.spawn([executable, ...args], { env: environment, stdio: ["ignore", "pipe", "inherit"] });
  const decoder = new TextDecoder();
  let output = "";
  let acting: Promise<void> | undefined;
  for await (const chunk of child.stdout) {
    output += decoder.decode(chunk, { stream: true });
    if (output.includes(leaving)) acting ??= act();
  }
  await Promise.all([acting, child.exited]);
  return output;
}

/** Fails unless every request succeeded and the responses came from exactly these servers. */
export function checkResponses({ fail }: DemoTools, output: string, count: number, servers: readonly string[]): void {
  const successCount = output.match(/^200 /gm)?.length ?? 0;
  const counts = servers.map((server) => [server, output.match(new RegExp(`^${server}$`, "gm"))?.length ?? 0] as const);
  console.log(
    `  ${successCount} of ${count} requests answered: ${counts.map(([server, times]) => `${times} by ${server}`).join(", ")}`,
  );
  if (successCount !== count) fail(`${count - successCount} requests failed: ${output.slice(-500)}`);
  if (counts.some(([, times]) => times === 0)) fail("some instances received no requests");
  const answeredByServers = counts.reduce((sum, [, times]) => sum + times, 0);
  if (answeredByServers !== count) fail("an unexpected instance responded");
}

/** Repeats a command until its output matches `wanted`. */
async function until({ run, step, limitMs }: DemoTools, args: readonly string[], wanted: RegExp): Promise<void> {
  const start = performance.now();
  while (!wanted.test((await run(args, false)).output)) {
    if (performance.now() - start > limitMs) break;
    await Bun.sleep(50);
  }
  await step(args, wanted);
}

/** Runs a command that must exit 1 with output that matches `wanted`. */
async function fails({ run, fail }: DemoTools, args: readonly string[], wanted: RegExp): Promise<void> {
  const { status: code, output } = await run(args, true);
  if (code !== 1) fail(`the command exited with status ${code} instead of 1`);
  if (!wanted.test(output)) fail(`the output does not match ${wanted}`);
}
