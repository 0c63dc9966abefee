import { expect } from "chai";
import type { ProjectContainer } from "../../../../containers/compose/engine.ts";
import { parseModel } from "../../../../containers/compose/model.ts";
import { planOwnLabels } from "../../../../containers/compose/own-labels.ts";

type Labels = Record<string, string>;

const LABELS = { tier: "front", HAPROXY_0_VHOST: "shop.example" };
const LIST = "HAPROXY_0_VHOST,tier";

function plan(labels: Labels, ...containers: Partial<ProjectContainer>[]): string | undefined {
  const model = parseModel(JSON.stringify({ services: { web: { image: "web:1", labels } } }));
  const base = { service: "web", isOneOff: false, labels: LABELS, image: "web:1", imageLabels: {}, networks: [] };
  const all = containers.map((each) => ({ ...base, ...each }));
  return planOwnLabels(model, undefined, all).get("web");
}

describe("planOwnLabels", () => {
  it("lists the labels of this host's services", () => {
    const model = parseModel(`services: {web: {labels: {b: "", a$$: 1, "c,d": x}}, db: {labels: {a: b}}, job: {}}`);
    expect([...planOwnLabels(model, ["web", "job"], [])]).to.deep.equal([["web", "a$$,b"]]);
  });

  it("merges the user's list, and leaves a complete one alone", () => {
    expect(plan({ ...LABELS, "dcos.labels": " zone, tier," })).to.equal(`${LIST},zone`);
    expect(plan({ ...LABELS, "dcos.labels": LIST })).to.equal(undefined);
  });

  it("does not recreate containers whose image has none of the labels", () => {
    expect(plan(LABELS, { imageLabels: { maintainer: "x" } }, {})).to.equal(undefined);
    // `up` has applied an added label, and a removed one.
    expect(plan(LABELS, { labels: { ...LABELS, "dcos.labels": "tier" } })).to.equal("tier");
    expect(plan(LABELS, { labels: { ...LABELS, "dcos.labels": `${LIST},zone` } })).to.equal(`${LIST},zone`);
  });

  it("writes the list if the image has one of the labels, or may have one", () => {
    for (const container of [
      { imageLabels: { tier: "front" } },
      { imageLabels: undefined },
      { image: "web:0" },
      { labels: { ...LABELS, "dcos.labels": "tier" }, imageLabels: { "dcos.labels": "tier" } },
      { labels: { ...LABELS, zone: "a", "dcos.labels": `${LIST},zone` }, imageLabels: { zone: "a" } },
    ])
      expect(plan(LABELS, container), JSON.stringify(container)).to.equal(LIST);
  });

  it("writes the list if `up` creates or recreates a replica anyway", () => {
    expect(plan(LABELS, { labels: { tier: "front" } })).to.equal(LIST);
    expect(plan(LABELS, { isOneOff: true })).to.equal(LIST);
    expect(plan(LABELS, {}, { labels: { ...LABELS, "dcos.labels": LIST } })).to.equal(LIST);
  });
});
