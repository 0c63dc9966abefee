import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { addInstaller } from "../../packaging/installer.ts";
import { TestAuthority } from "../support/l7lb/certificates.ts";
import { BareRoot } from "../support/machine/bare-root.ts";
import { buildDeb } from "./deb.ts";
import type { Host } from "./host.ts";
import { EXTERNAL_RECORD, type SystemdLan } from "./systemd-lan.ts";

const PORT = 8000;
const ORIGIN = `http://${EXTERNAL_RECORD.name}:${PORT}`;
const TLS_PORT = 8443;
const TLS_ORIGIN = `https://${EXTERNAL_RECORD.name}:${TLS_PORT}`;
const WEB_ROOT = "/srv/www";
const TLS_SERVER = `
  const fetch = async ({ url }) => {
    const file = Bun.file("${WEB_ROOT}" + new URL(url).pathname);
    return (await file.exists()) ? new Response(file) : new Response("", { status: 404 });
  };
  Bun.serve({ port: ${TLS_PORT}, tls: { cert: Bun.file("/srv/tls.pem"), key: Bun.file("/srv/tls.key") }, fetch });
  console.log("started");`;
/** The Debian packages that the install script may add. */
const PACKAGES = ["haproxy", "wireguard-go", "libnftables1"];

/** A web server on the gateway, with dcos-net releases and a Debian repository. It stops with the network. */
export class ReleaseServer {
  /** The base URL of this tree's release: a .deb, install.sh and SHA256SUMS. */
  readonly url = `${TLS_ORIGIN}/release`;
  readonly #lan: SystemdLan;
  #rootCertificate = "";

  private constructor(lan: SystemdLan) {
    this.#lan = lan;
  }

  static async start(lan: SystemdLan): Promise<ReleaseServer> {
    const server = new ReleaseServer(lan);
    cpSync(await ensureRepository(), lan.gateway.path(`${WEB_ROOT}/debian`), { recursive: true });
    await server.publish("release", buildDeb);
    await lan.gateway.script(`busybox httpd -p ${PORT} -h ${WEB_ROOT} >/dev/null 2>&1`);
    await server.#startTls();
    return server;
  }

  async #startTls(): Promise<void> {
    const { gateway } = this.#lan;
    const authority = new TestAuthority();
    // BusyBox's wget supports only RSA.
    const { certificate, key } = authority.issue([EXTERNAL_RECORD.name], { algorithm: "rsa:2048" });
    authority.remove();
    this.#rootCertificate = authority.root;
    await gateway.write("/srv/tls.pem", certificate + authority.intermediate);
    await gateway.write("/srv/tls.key", key);
    cpSync(process.execPath, gateway.path("/srv/bun"));
    const { firstLine } = await gateway.start(["/srv/bun", "--eval", TLS_SERVER]);
    if (firstLine !== "started") throw new Error("the HTTPS server for releases did not start");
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
    return `${TLS_ORIGIN}/${name}`;
  }

  /** Returns the path of a published directory or file on the test machine. */
  path(name: string): string {
    return this.#lan.gateway.path(`${WEB_ROOT}/${name}`);
  }

  /** Leaves a host with Docker, Compose and curl, but without the `PACKAGES` or Podman, and points apt here. */
  async prepareHost(host: Host): Promise<void> {
    await host.must(`
      systemctl unmask haproxy; rm -f /usr/bin/wireguard-go
      apt-get purge --yes haproxy podman containernetworking-plugins libnftables1
      mkdir -p /etc/ssl/certs; echo '${this.#rootCertificate}' >>/etc/ssl/certs/ca-certificates.crt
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
