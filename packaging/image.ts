import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import manifest from "../package.json" with { type: "json" };
import { NOTICES } from "../scripts/notices.ts";
import { stageProgram, unpackDebian } from "./image-root.ts";
import { DEBIAN_ARCHITECTURES, type PackageOptions } from "./kinds.ts";
import { commitTime, packDirectory, queryGit } from "./tree.ts";

const ROOT = join(import.meta.dir, "..");
const MEDIA_TYPE = "application/vnd.oci.image";

/** A reference to a blob; see the OCI image specification. */
interface Descriptor {
  readonly mediaType: string;
  readonly digest: string;
  readonly size: number;
}

const digestOf = (data: Uint8Array): string => `sha256:${Bun.SHA256.hash(data, "hex")}`;
const pathOf = ({ digest }: Pick<Descriptor, "digest">): string => `blobs/${digest.replace(":", "/")}`;
const encode = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** Builds the container image for `l7 marathon-lb` and `mesos-dns` as an OCI archive, and returns its path. */
export function makeImage({ arch, executable, compression, work, to }: PackageOptions): string {
  process.umask(0o022);
  const layout = join(work, "layout");
  mkdirSync(join(layout, "blobs/sha256"), { recursive: true });
  const addBlob = (type: string, data: Uint8Array): Descriptor => {
    const descriptor = { mediaType: `${MEDIA_TYPE}.${type}`, digest: digestOf(data), size: data.length };
    writeFileSync(join(layout, pathOf(descriptor)), data);
    return descriptor;
  };

  unpackDebian(join(work, "debian"), arch, work);
  stageProgram(join(work, "program"), executable, [join(ROOT, "LICENSE"), join(ROOT, NOTICES)]);
  const tars = ["debian", "program"].map((name) => {
    packDirectory(join(work, name), join(work, `${name}.tar`));
    return readFileSync(join(work, `${name}.tar`));
  });
  const layers = tars.map((tar) => addBlob("layer.v1.tar+gzip", gzipSync(tar, { level: compression })));
  const platform = { architecture: DEBIAN_ARCHITECTURES[arch], os: "linux" };
  const config = addBlob("config.v1+json", encode({ ...platform, ...describeImage(tars.map(digestOf)) }));
  const mediaType = `${MEDIA_TYPE}.manifest.v1+json`;
  const image = addBlob("manifest.v1+json", encode({ schemaVersion: 2, mediaType, config, layers }));

  const tag = `dcos-net:${manifest.version}`;
  const annotations = { "org.opencontainers.image.ref.name": tag };
  const files = {
    "oci-layout": { imageLayoutVersion: "1.0.0" },
    "index.json": { schemaVersion: 2, manifests: [{ ...image, platform, annotations }] },
    // Older Docker engines load only archives that have this file.
    "manifest.json": [{ Config: pathOf(config), RepoTags: [tag], Layers: layers.map(pathOf) }],
  };
  for (const [name, value] of Object.entries(files)) writeFileSync(join(layout, name), encode(value));
  const file = join(to, `dcos-net-${manifest.version}-image-${arch}.tar`);
  packDirectory(layout, file);
  return file;
}

function describeImage(layerDigests: readonly string[]): object {
  const labels = {
    title: manifest.name,
    description: "Replacements for marathon-lb and Mesos-DNS",
    version: manifest.version,
    revision: queryGit("rev-parse", "HEAD") ?? "unknown",
  };
  return {
    created: new Date(commitTime() * 1000).toISOString(),
    config: {
      Entrypoint: ["/usr/bin/dcos-net"],
      Cmd: ["--help"],
      Env: ["PATH=/usr/sbin:/usr/bin"],
      Labels: Object.fromEntries(
        Object.entries(labels).map(([key, text]) => [`org.opencontainers.image.${key}`, text]),
      ),
    },
    rootfs: { type: "layers", diff_ids: layerDigests },
  };
}
