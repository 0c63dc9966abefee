import { expect } from "chai";
import { ProblemLog } from "../../../../../l7lb/agent/standalone/problem-log.ts";
import { createJsonLog } from "../../../../../lib/log.ts";

describe("the standalone problem log", () => {
  it("logs a problem once when it appears and once when it is resolved", () => {
    const lines: string[] = [];
    const write = (line: string): void => {
      const { level, event, app, label, problem } = JSON.parse(line) as Record<string, string>;
      lines.push([level, event, app, label, problem].join("|"));
    };
    const log = new ProblemLog(createJsonLog("l7", "info", () => new Date(0), write));
    const shop = { object: "/shop", at: "HAPROXY_0_PORT", problem: "is not a port", remedy: "use a port" };
    for (const problems of [[shop, shop], [shop], [], [], [shop]]) log.update(problems);
    const found = "warn|problem found|/shop|HAPROXY_0_PORT|is not a port";
    expect(lines).to.deep.equal([found, "info|problem resolved|/shop|HAPROXY_0_PORT|is not a port", found]);
  });
});
