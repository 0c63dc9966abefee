import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { inspectConfig, type Settings } from "../../../agent/config/config.ts";
import { SCHEMA } from "../../../cli/features.ts";
import { migrate } from "../../../history/migrations/migrate.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { SILENT_LOG } from "../cluster/definition.ts";

/** A host's files below one directory, without an agent. */
export class StoredHost {
  readonly root: string;
  readonly configFile: string;
  readonly env: Record<string, string>;

  constructor(root: string, configName = "config.json", stateDir = "state") {
    this.root = root;
    this.configFile = join(root, configName);
    const paths = { STATE_DIR: stateDir, RUN_DIR: "run", CNI_DIR: "cni", NODES_FILE: "nodes.json" };
    this.env = Object.fromEntries(Object.entries(paths).map(([key, name]) => [`DCOS_NET_${key}`, join(root, name)]));
  }

  write(name: string, content: string | object): void {
    mkdirSync(dirname(join(this.root, name)), { recursive: true });
    const text = typeof content === "string" ? content : JSON.stringify(content);
    writeFileSync(join(this.root, name), text, { mode: 0o600 });
  }

  load(): Settings {
    const text = existsSync(this.configFile) ? readFileSync(this.configFile) : undefined;
    return inspectConfig(SCHEMA, { text, file: this.configFile, env: this.env });
  }

  migrate(files = linuxFiles): Promise<void> {
    return migrate({ files, env: this.env, configFile: this.configFile, log: SILENT_LOG, load: () => this.load() });
  }

  /** Returns the content of each file, in which the root directory is `/`. */
  readAll(): Record<string, string> {
    const names = readdirSync(this.root, { recursive: true, encoding: "utf8" });
    const read = (name: string) => readFileSync(join(this.root, name), "latin1").replaceAll(this.root, "");
    return Object.fromEntries(
      names.filter((name) => statSync(join(this.root, name)).isFile()).map((name) => [name, read(name)]),
    );
  }
}

/** Returns a function that creates hosts, and removes them after each test. */
export function useStoredHosts(): (
  files?: Readonly<Record<string, string | object>>,
  configName?: string,
) => StoredHost {
  const roots: string[] = [];
  afterEach(() => {
    for (const root of roots.splice(0)) rmSync(root, { recursive: true });
  });
  return (files = {}, configName = undefined) => {
    const host = new StoredHost(mkdtempSync(join(tmpdir(), "stored-host-")), configName);
    roots.push(host.root);
    for (const [name, content] of Object.entries(files)) host.write(name, content);
    return host;
  };
}

/** The least that shows that an agent has run. */
export const OLD_STATE = { "state/l4lb-dataplanes": "nftables\n", "state/identity.pem": "" } as const;
