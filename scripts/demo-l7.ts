import { writeFileSync } from "node:fs";
import { selfSigned } from "../l7lb/tls/make.ts";
import { countAnswers, type DemoTools, LABELS, whileAsking } from "./demo-vip.ts";

/** The virtual IP over the balancers of all hosts. */
const POOL = "external.dcos-net.l4lb.thisdcos.directory";

/** A HAProxy on each host leads requests to the instances of the virtual IP, of which one is replaced meanwhile. */
export async function showL7(tools: DemoTools, certificates: string): Promise<void> {
  const { say, run, step, lab, inside, fetch } = tools;
  say("Layer 7: a HAProxy on each host leads host names to the same instances over HTTPS, by labels of theirs");
  const certificate = `${certificates}/pool.pem`;
  writeFileSync(certificate, selfSigned(POOL, Date.now()), { mode: 0o600 });
  console.log(`  a certificate for ${POOL} is put into ${certificates}; the client trusts no other`);
  const target = ["--cacert", certificate, `https://${POOL}/`];
  const ask = inside("client", ...fetch("--resolver", "198.51.100.1", "--count", "30", ...target));
  const end = performance.now() + tools.limitMs;
  for (let asked = await run(ask, false); asked.status !== 0; asked = await run(ask, false)) {
    if (performance.now() > end) tools.fail(`no balancer answers: ${asked.output}`);
    await Bun.sleep(200);
  }
  await step(lab("exec", "--node", "2", "--", "dcos-net", "l7", "ls"), /^shop|:shop/m);

  say("The client asks 500 times, and meanwhile the instance on host 3 is replaced by one on host 2");
  const asked = await whileAsking(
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
  let [answers, count] = [asked, 500];
  const deadline = performance.now() + tools.limitMs;
  for (; !/^shop4$/m.test(answers) && performance.now() < deadline; count += 30)
    answers += `\n${(await run(ask, false)).output}`;
  countAnswers(tools, answers, count, ["shop1", "shop3", "shop4"]);
}
