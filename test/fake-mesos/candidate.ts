import { ACL, type Client, CreateMode, createClient, Id, Permission } from "node-zookeeper-client";
import { HANG_MS } from "../support/wait.ts";

/** A Mesos master's ZooKeeper registration: a session with an ephemeral znode that holds the master's address. */
export class Candidate {
  readonly #client: Client;

  private constructor(client: Client) {
    this.#client = client;
  }

  /**
   * Registers the master URL `base` under `path`. `label` is `json.info_` or a legacy prefix. If `auth`
   * (`user:password`) is set, only that user can read the znode.
   */
  static async join(
    port: number,
    path: string,
    base: string,
    { label = "json.info_", auth }: { readonly label?: string; readonly auth?: string } = {},
  ): Promise<Candidate> {
    const client = await connected(port, auth);
    const readers = auth === undefined ? new Id("world", "anyone") : new Id("auth", "");
    const acls = [new ACL(Permission.ALL, readers)];
    await called<string>((done) => client.mkdirp(path, acls, CreateMode.PERSISTENT, done));
    const data = Buffer.from(JSON.stringify(masterInfo(base)));
    await called<string>((done) =>
      client.create(`${path}/${label}`, data, acls, CreateMode.EPHEMERAL_SEQUENTIAL, done),
    );
    return new Candidate(client);
  }

  /** Abandons a session whose server has stopped. The session expires after the server restarts. */
  abandon(): void {
    this.#client.close();
  }

  /** Closes the session, which deletes the znode. */
  async leave(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#client.once("disconnected", resolve));
    this.#client.close();
    await Promise.race([closed, Bun.sleep(MAX_CLOSE_MS)]);
  }
}

const MAX_CLOSE_MS = 3_000;
const MAX_CONNECT_MS = 3_000;

/** Connects with a new client per attempt, because the library does not retry under Bun. */
async function connected(port: number, auth: string | undefined): Promise<Client> {
  for (let attempt = 0; attempt < HANG_MS / MAX_CONNECT_MS; attempt++) {
    const client = createClient(`127.0.0.1:${port}`, { sessionTimeout: 10_000, spinDelay: 100, retries: 0 });
    const ready = new Promise<boolean>((resolve) => client.once("connected", () => resolve(true)));
    if (auth !== undefined) client.addAuthInfo("digest", Buffer.from(auth));
    client.connect();
    if (await Promise.race([ready, Bun.sleep(MAX_CONNECT_MS).then(() => false)])) return client;
    client.close();
  }
  throw new Error(`no connection to ZooKeeper on port ${port}`);
}

function called<T>(start: (done: (error: unknown, value: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => start((error, value) => (error ? reject(error) : resolve(value))));
}

/** Builds a MasterInfo. Its `ip` field is in network byte order and should not be used. */
function masterInfo(base: string): unknown {
  const { hostname, port } = new URL(base);
  return {
    address: { hostname: "name.that.does.not.resolve.invalid", ip: hostname, port: Number(port) },
    hostname: "name.that.does.not.resolve.invalid",
    id: crypto.randomUUID(),
    ip: 16_777_343,
    pid: `master@${hostname}:${port}`,
    port: Number(port),
    version: "1.12.0",
  };
}
