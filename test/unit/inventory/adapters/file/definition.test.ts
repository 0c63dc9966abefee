import { expect } from "chai";
import { parseTaskDefinitions } from "../../../../../inventory/adapters/file/definition.ts";
import { sampleTask } from "../../../../support/cluster/facts.ts";

describe("labels in a task file", () => {
  const parse = (labels: Readonly<Record<string, string>>) =>
    parseTaskDefinitions({ tasks: [{ name: "shop", labels }] }, "shop", sampleTask().agent);

  it("can have line breaks in a template", () => {
    const { tasks } = parse({ HAPROXY_0_BACKEND_HEAD: "backend {backend}\n\ttimeout server 5m\n" });
    expect(tasks[0]?.l7?.values).to.deep.equal({ HAPROXY_0_BACKEND_HEAD: "backend {backend}\\n timeout server 5m\\n" });
  });

  it("cannot have other control characters, or line breaks in other labels", () => {
    for (const labels of [{ HAPROXY_0_BACKEND_HEAD: "a\0" }, { HAPROXY_0_VHOST: "a\n" }])
      expect(parse(labels).refused[0]?.error.message).to.include("control character");
  });
});
