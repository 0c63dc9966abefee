import { expect } from "chai";
import { parse } from "yaml";
import { parseModel } from "../../../../containers/compose/model.ts";
import { formatOverride, readOverrideHeader } from "../../../../containers/compose/override.ts";
import { planNetworks } from "../../../../containers/compose/plan.ts";

const MTU = "com.docker.network.driver.mtu";
const model = parseModel(`
  services:
    web: {links: [cache, "db:database"], networks: {back: null, lan: null}}
    db: {networks: {back: null}}
  networks:
    back: {internal: true, enable_ipv6: true, labels: {a: "no"}, driver_opts: {${MTU}: "1400"}, ipam: {config: [{}]}}
    lan: {driver: macvlan}`);
const { networks } = planNetworks({ model, project: "shop", existing: [], local: [], autoSubnet: true });
const format = (isLegacy: boolean): string => formatOverride("shop", model, networks, { isLegacy });

describe("formatOverride", () => {
  it("repeats the whole network definition for Compose 1, which does not merge definitions", () => {
    expect(parse(format(true), { version: "1.1" })).to.deep.equal({
      networks: {
        back: {
          internal: true,
          enable_ipv6: false,
          labels: { a: "no" },
          driver: "dcos",
          driver_opts: { [MTU]: "1400", network: "shop_back", project: "shop" },
          ipam: { driver: "null" },
        },
      },
      services: { web: { external_links: ["db:database"] } },
    });
  });

  it("follows the project name, resets the subnet and repeats no networks of a service for later releases", () => {
    const project = `\${COMPOSE_PROJECT_NAME:-shop}`;
    expect(parse(format(false), { customTags: [{ tag: "!reset", resolve: () => "reset" }] })).to.deep.equal({
      networks: {
        back: {
          driver: "dcos",
          driver_opts: { network: `${project}_back`, project },
          ipam: { driver: "null", config: "reset" },
          enable_ipv6: false,
        },
      },
      services: { web: { external_links: ["db:database"] } },
    });
  });

  it("disables the services of other hosts with entries that are valid alone", () => {
    const project = parseModel(
      "services: {web: {image: nginx}, db: {image: redis, volumes: [/data]}, job: {build: .}}",
    );
    const text = formatOverride("shop", project, [], { isLegacy: false }, ["web"]);
    const disabled = {
      scale: 0,
      deploy: { replicas: 0 },
      runtime: "this-service-runs-on-another-host",
      pull_policy: "never",
    };
    expect(parse(text, { customTags: [{ tag: "!reset", resolve: () => "reset" }] }).services).to.deep.equal({
      db: { ...disabled, image: "redis", volumes: "reset" },
      job: { ...disabled, image: "nginx", build: "reset" },
    });
    expect(readOverrideHeader(text)).to.include({ isEdited: false, isPlaced: true });
  });

  it("detects edits, but accepts converted line endings", () => {
    const text = format(true);
    expect(readOverrideHeader(text.replaceAll("\n", "\r\n"))).to.deep.equal({
      project: "shop",
      isEdited: false,
      isPlaced: false,
    });
    expect(readOverrideHeader(`${text}volumes: {}\n`)).to.deep.equal({
      project: "shop",
      isEdited: true,
      isPlaced: false,
    });
    expect(readOverrideHeader("services: {}\n")).to.equal(undefined);
  });
});
