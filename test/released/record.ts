import { Labs } from "../support/lab/lab.ts";
import { bareHosts } from "../support/machine/bare-hosts.ts";
import { collectJoinShapes, collectLabShapes } from "./output.ts";
import { recordMigration, recordState } from "./record-state.ts";
import { captureGossip } from "./record-wire.ts";
import { Recording } from "./recording.ts";
import { captureSeries } from "./series.ts";
import { currentSurface } from "./surface.ts";

// Records the golden files of a release from this source tree and its executable. See README.md.

const PARTS: Readonly<Record<string, (recording: Recording) => void | Promise<void>>> = {
  surface: (recording) => recording.write("surface.json", currentSurface()),
  gossip: (recording) => recording.write("gossip.json", captureGossip()),
  output: recordOutput,
  series: async (recording) => recording.write("series.json", await captureSeries()),
  membership: recordMembership,
  state: recordState,
  migration: recordMigration,
};

async function recordOutput(recording: Recording): Promise<void> {
  const labs = new Labs();
  try {
    recording.write("output.json", await collectLabShapes(labs));
  } finally {
    await labs.clear();
  }
}

async function recordMembership(recording: Recording): Promise<void> {
  const hosts = await bareHosts();
  try {
    recording.write("join-output.json", await collectJoinShapes(hosts));
    for (const host of [hosts.a, hosts.b]) {
      recording.write(`${host.name}/config.json`, await host.must("cat /etc/dcos-net/config.json"));
      recording.write(`${host.name}/membership.json`, await host.must("cat /var/lib/dcos-net/membership.json"));
    }
  } finally {
    await hosts.stop();
  }
}

const [release, ...selected] = process.argv.slice(2);
if (release === undefined || !selected.every((name) => name in PARTS)) {
  console.error(`usage: record.ts RELEASE [${Object.keys(PARTS).join("|")}]...`);
  process.exit(2);
}
for (const [name, record] of Object.entries(PARTS)) {
  if (selected.length > 0 && !selected.includes(name)) continue;
  await record(new Recording(release));
  console.log(`recorded ${name}`);
}
