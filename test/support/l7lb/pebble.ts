import { spawn } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { fileURLToPath } from "node:url";
import { freePort } from "../free-port.ts";
import { until } from "../wait.ts";
import { TestAuthority } from "./certificates.ts";

/** Pebble 2.8 or later, from `scripts/install-beside pebble`. Unlike Debian 12's version, it offers ARI. */
const NEWER_DIRECTORY = fileURLToPath(new URL("../../../.cache/pebble/usr/bin/", import.meta.url));
export const HAS_NEWER_PEBBLE: boolean = existsSync(NEWER_DIRECTORY);

export interface PebbleOptions {
  /** Requires external account binding with one of these base64url keys, by key ID. */
  readonly bindingKeys?: Readonly<Record<string, string>>;
  readonly isNewer?: boolean;
  /** Runs in the network namespace of a process, at an address whose port 53 resolves the hostnames. */
  readonly network?: { readonly pid: string; readonly address: string };
}

/** A real ACME server on free ports that resolves hostnames to configured addresses. */
export class Pebble {
  readonly #directory = mkdtempSync(`${tmpdir()}/pebble-`);
  readonly #authority = new TestAuthority();
  readonly #programs: ReturnType<typeof spawn>[] = [];
  #management = "";
  directory = "";
  log = "";

  /** The PEM file with the CA certificates for the server's TLS certificate. */
  get authorities(): string {
    return `${this.#directory}/root.pem`;
  }

  /** Serves the root of the issued certificates. */
  get rootUrl(): string {
    return `${this.#management}/roots/0`;
  }

  /** `httpPort` is the target port for HTTP-01 challenges. */
  async start(
    httpPort: number,
    addresses: readonly string[],
    { bindingKeys, isNewer, network }: PebbleOptions = {},
  ): Promise<void> {
    const [name, address] = network ? [network.address, network.address] : ["localhost", "127.0.0.1"];
    const { certificate, key } = this.#authority.issue([name]);
    writeFileSync(this.authorities, this.#authority.root);
    writeFileSync(`${this.#directory}/server.pem`, certificate + this.#authority.intermediate);
    writeFileSync(`${this.#directory}/server.key`, key);
    const [port, management, dns, names, tls] = await Promise.all(Array.from({ length: 5 }, freePort));
    this.directory = `https://${name}:${port}/dir`;
    this.#management = `https://${name}:${management}`;
    const settings = {
      listenAddress: `${address}:${port}`,
      managementListenAddress: `${address}:${management}`,
      certificate: `${this.#directory}/server.pem`,
      privateKey: `${this.#directory}/server.key`,
      httpPort,
      tlsPort: tls,
      ocspResponderURL: "",
      externalAccountBindingRequired: bindingKeys !== undefined,
      externalAccountMACKeys: bindingKeys,
      retryAfter: { authz: 1, order: 1 },
    };
    writeFileSync(`${this.#directory}/pebble.json`, JSON.stringify({ pebble: settings }));
    const env = { PEBBLE_VA_NOSLEEP: "1", PEBBLE_WFE_NONCEREJECT: "20", PEBBLE_AUTHZREUSE: "0" };
    const program = isNewer === true ? `${NEWER_DIRECTORY}pebble` : "pebble";
    const words = ["-config", `${this.#directory}/pebble.json`, "-dnsserver"];
    if (network !== undefined) {
      this.#run("nsenter", [`--net=/proc/${network.pid}/ns/net`, program, ...words, `${address}:53`], env);
      return this.#waitForStart();
    }
    const off = ["-http01", "", "-https01", "", "-tlsalpn01", "", "-defaultIPv4", "", "-defaultIPv6", ""];
    this.#run("pebble-challtestsrv", ["-dns01", `127.0.0.1:${dns}`, "-management", `127.0.0.1:${names}`, ...off], {});
    this.#run(program, [...words, `127.0.0.1:${dns}`], env);
    this.#addHost = async (host) => {
      const body = JSON.stringify({ host, addresses });
      await fetch(`http://127.0.0.1:${names}/add-a`, { method: "POST", body });
    };
    await this.#waitForStart();
  }

  async #waitForStart(): Promise<void> {
    await until(
      () => /ACME directory available/.test(this.log) && /management/i.test(this.log),
      () => this.log,
    );
  }

  /** Makes a hostname resolve to the configured addresses. */
  async addHost(host: string): Promise<void> {
    await this.#addHost(host);
  }
  #addHost: (host: string) => Promise<void> = () => Promise.reject(new Error("Pebble has not started"));

  /** Sets the suggested renewal window of a PEM certificate, as Unix time in milliseconds. */
  async setRenewalWindow(certificate: string, start: number, end: number): Promise<void> {
    const suggestedWindow = { start: new Date(start), end: new Date(end) };
    const body = JSON.stringify({ Certificate: certificate, ARIResponse: JSON.stringify({ suggestedWindow }) });
    const options = { method: "POST", body, tls: { ca: this.#authority.root } };
    const response = await fetch(`${this.#management}/set-renewal-info/`, options);
    if (!response.ok) throw new Error(await response.text());
  }

  /** Returns `Valid` or `Revoked` for a PEM certificate. */
  async statusOf(certificate: string): Promise<string> {
    const url = `${this.#management}/cert-status-by-serial/${new X509Certificate(certificate).serialNumber}`;
    return JSON.parse(await (await fetch(url, { tls: { ca: this.#authority.root } })).text()).Status;
  }

  /** Number of certificates issued. */
  get issued(): number {
    return this.log.split("Issued certificate serial").length - 1;
  }

  stop(): void {
    for (const program of this.#programs) program.kill("SIGKILL");
    this.#authority.remove();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #run(program: string, words: readonly string[], env: Readonly<Record<string, string>>): void {
    const child = spawn(program, words, { env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "pipe"] });
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        this.log += String(chunk);
      });
    }
    this.#programs.push(child);
  }
}
