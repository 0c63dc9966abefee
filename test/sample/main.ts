import { readFileSync } from "node:fs";

// Runs dcos-net from source, with the only edit that the sample feature needs.
Bun.plugin({
  name: "sample-feature",
  setup(build) {
    build.onLoad({ filter: /\/cli\/features\.ts$/ }, ({ path }) => {
      const list = readFileSync(path, "utf8").replace("  memoryFeature,", "  sampleFeature,\n$&");
      return { loader: "ts", contents: `import { sampleFeature } from "../test/sample/feature.ts";\n${list}` };
    });
  },
});

await (await import("../../bin/cli-main.ts")).main();
