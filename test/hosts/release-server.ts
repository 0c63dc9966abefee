import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { addInstaller } from "../../packaging/installer.ts";
import { BareRoot } from "../support/machine/bare-root.ts";
import { buildDeb } from "./deb.ts";
import type { Host } from "./host.ts";
import { EXTERNAL_RECORD, type SystemdLan } from "./systemd-lan.ts";

const PORT = 8000;
const ORIGIN = `http://${EXTERNAL_RECORD.name}:${PORT}`;
const WEB_ROOT = "/srv/www";
/** The Debian packages that the install script may add. */
const PACKAGES = ["haproxy", "wireguard-go", "libnftables1"];

/** A web server on the gateway, with dcos-net releases and a Debian repository. It stops with the network. */
export class ReleaseServer {
  /** The base URL of this tree's release: a .deb, install.sh and SHA256SUMS. */
  readonly url = `${ORIGIN}/release`;
  readonly #lan: SystemdLan;

  private constructor(lan: SystemdLan) {
    this.#lan = lan;
  }

  static async start(lan: SystemdLan): Promise<ReleaseServer> {
    const server = new ReleaseServer(lan);
    cpSync(await ensureRepository(), lan.gateway.path(`${WEB_ROOT}/debian`), { recursive: true });
    await server.publish("release", buildDeb);
    await lan.gateway.script(`busybox httpd -p ${PORT} -h ${WEB_ROOT} >/dev/null 2>&1`);
    return server;
  }

  /** Serves the files that `build` writes, with install.sh and SHA256SUMS. Returns their base URL. */
  async publish(name: string, build: (directory: string) => Promise<unknown>): Promise<string> {
    const directory = mkdtempSync(join(tmpdir(), "release-"));
    try {
      await build(directory);
      addInstaller(directory);
      cpSync(directory, this.path(name), { recursive: true });
    } finally {
      rmSync(directory, { recursive: true });
    }
    return `${ORIGIN}/${name}`;
  }

  /** Returns the path of a published directory or file on the test machine. */
  path(name: string): string {
    return this.#lan.gateway.path(`${WEB_ROOT}/${name}`);
  }

  /** Leaves a host with Docker, Compose and curl, but without Podman, HAProxy or libnftables, and points apt here. */
  async prepareHost(host: Host): Promise<void> {
    await host.must(`
      systemctl unmask haproxy
      apt-get purge --yes haproxy podman containernetworking-plugins libnftables1
      echo 'deb [trusted=yes] ${ORIGIN}/debian ./' >/etc/apt/sources.list`);
  }
}

/** Returns a flat apt repository with `PACKAGES` and their dependencies. The first call needs the Debian mirror. */
async function ensureRepository(): Promise<string> {
  const cache = join(import.meta.dir, "../../.cache/images");
  const repository = join(cache, `repository-${Bun.hash(PACKAGES.join()).toString(16)}`);
  if (existsSync(repository)) return repository;
  mkdirSync(cache, { recursive: true, mode: 0o700 });
  const root = await BareRoot.start();
  const unfinished = mkdtempSync(`${repository}.partial-`);
  try {
    await root.online(`
      apt-get update
      apt-get install --yes --download-only --no-install-recommends ${PACKAGES.join(" ")}
      mkdir /root/debian; cd /root/debian
      for deb in /var/cache/apt/archives/*.deb; do
        name=$(dpkg-deb --field $deb Package).deb
        mv $deb $name
        dpkg-deb --field $name
        printf 'Filename: %s\nSize: %s\nSHA256: %.64s\n\n' $name $(stat --format %s $name) "$(sha256sum $name)"
      done >Packages`);
    cpSync(root.machine.path(`${root.path}/root/debian`), unfinished, { recursive: true });
    // A concurrent job may have finished first.
    if (!existsSync(repository)) renameSync(unfinished, repository);
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
    await root.stop();
  }
  return repository;
}
