import { expect } from "chai";
import { isKey, listRetired } from "../../agent/config/schema.ts";
import { SCHEMA } from "../../cli/features.ts";
import { PREVIOUS_RELEASE } from "../support/released.ts";
import { Recording } from "./recording.ts";
import { currentSurface, type Surface } from "./surface.ts";

/** These log events, findings and peer methods needed a retired setting or an older peer, so they cannot occur. */
const IMPOSSIBLE = [
  "passphrase not stretched",
  "isolation-blocked",
  "member not answered",
  "master-replaced",
  "network-unsupported",
  "setting-mismatch",
  "policy.udp-flows",
  "pool not shared with older releases",
];
/** Only agents up to 0.3.0 ran this hidden command, which logged this event. */
const REMOVED_COMMAND = { name: "dns linger", logEvent: "an agent answers names again, or none came" };
/** The changelog has an upgrade step for each. */
const CHANGED_DEFAULTS = ["l4lb_pool"];
const REMOVED_USAGES = ["facts --kind <value> drain", "facts --kind <value> pool"];

/** Placeholder names such as `<file>` are help text. Whether a value is required or variadic is not. */
function listUsages({ commands }: Surface): string[] {
  return Object.entries(commands).flatMap(([command, words]) => [
    command,
    ...words.map((word) => `${command} ${word.replace(/([<[])[^>\].]+/g, "$1value")}`),
  ]);
}

function expectNoneMissing(current: readonly string[], released: readonly string[]): void {
  expect(released.filter((entry) => !current.includes(entry))).to.deep.equal([]);
}

for (const recording of Recording.containing("surface.json").filter(({ release }) => release === PREVIOUS_RELEASE)) {
  describe(`the surface of release ${recording.release}`, () => {
    const released = recording.json<Surface>("surface.json");
    let current: Required<Surface>;

    before(() => {
      current = currentSurface();
    });

    it("keeps every command, argument, flag and choice", () => {
      const usages = listUsages(released).filter((usage) => !usage.startsWith(REMOVED_COMMAND.name));
      expectNoneMissing([...listUsages(current), ...REMOVED_USAGES], usages);
    });

    it("keeps every setting with its default and its enumerated values", () => {
      for (const [key, { fallback, words }] of Object.entries(released.settings)) {
        if (listRetired(SCHEMA).has(key)) continue;
        if (!isKey(SCHEMA, key)) throw new Error(`the setting ${key} was removed, but not retired`);
        if (!CHANGED_DEFAULTS.includes(key)) expect(SCHEMA[key].fallback, key).to.equal(fallback);
        for (const word of words) expect(SCHEMA[key].accept(word), `${key} ${word}`).to.equal(word);
      }
    });

    it("keeps every route", () => {
      for (const mode of ["cluster", "static"] as const) expectNoneMissing(current.routes[mode], released.routes[mode]);
    });

    for (const [list, title] of [
      ["metrics", "metric with its type and labels"],
      ["findings", "finding kind"],
      ["logEvents", "log event name"],
      ["rpcMethods", "peer RPC method"],
    ] as const) {
      const entries = released[list]?.filter((each) => !IMPOSSIBLE.includes(each) && each !== REMOVED_COMMAND.logEvent);
      if (entries !== undefined) it(`keeps every ${title}`, () => expectNoneMissing(current[list], entries));
    }
  });
}
