import { writeFileSync } from "node:fs";
import { createSelfSigned } from "../l7lb/tls/make.ts";
import { checkResponses, type DemoTools, LABELS, runUnderLoad } from "./demo-vip.ts";

/** The virtual IP in front of all hosts' load balancers. */
const POOL = "external.dcos-net.l4lb.thisdcos.directory";

/** Sends HTTPS requests through HAProxy while one backend is replaced. */
export async function showL7(tools: DemoTools, certificates: string): Promise<void> {
  const { printHeading, run, step, lab, inside, fetch } = tools;
  printHeading(
    "Layer 7 load balancing: HAProxy on each host routes HTTPS requests to the same instances, using their labels",
  );
  const certificate = `${certificates}/pool.pem`;
  writeFileSync(certificate, createSelfSigned(POOL, Date.now()), { mode: 0o600 });
  console.log(`  saved a certificate for ${POOL} in ${certificates}; the client trusts only this certificate`);
  const target = ["--cacert", certificate, `https://${POOL}/`];
  const requestCommand = inside("client", ...fetch("--resolver", "198.51.100.1", "--count", "30", ...target));
  const end = performance.now() + tools.limitMs;
  for (
    let response = await run(requestCommand, false);
    response.status !== 0;
    response = await run(requestCommand, false)
  ) {
    if (performance.now() > end) tools.fail(`no load balancer responded: ${response.output}`);
    await Bun.sleep(200);
  }
  await step(lab("exec", "--node", "2", "--", "dcos-net", "l7", "ls"), /^shop|:shop/m);

  printHeading("Send 500 requests while replacing the instance on host 3 with one on host 2");
  const response = await runUnderLoad(
    tools,
    500,
    "shop3",
    async () => {
      const named = ["--node", "2", "--name", "shop4", "--task", "shop", "--vip", "web:80", ...LABELS];
      const serve = ["dcos-net", "lab", "serve", "--port", "80", "--text", "shop4"];
      await step(lab("run", ...named, "--", ...serve), /runs on/);
      await step(lab("stop", "--name", "shop3"), /^shop3 is stopped$/);
    },
    target,
  );
  // Depending on the machine's speed, all 500 requests may finish before the new instance is up.
  let [answers, count] = [response, 500];
  const deadline = performance.now() + tools.limitMs;
  for (; !/^shop4$/m.test(answers) && performance.now() < deadline; count += 30)
    answers += `\n${(await run(requestCommand, false)).output}`;
  checkResponses(tools, answers, count, ["shop1", "shop3", "shop4"]);
}
