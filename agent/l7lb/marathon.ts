import { createMesosCaller } from "../../cluster/mesos-sources.ts";
import type { Config } from "../../host/config.ts";
import { Marathon } from "../../l7lb/marathon-lb/marathon.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { splitWords } from "../../lib/words.ts";

export interface MarathonDependencies {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  /** Called when an application definition changes. */
  readonly onChange: () => void;
  readonly onApps?: (apps: readonly unknown[]) => Promise<void>;
}

/**
 * Starts watching Marathon's applications. Requests use the Mesos credentials. Returns undefined if `l7_marathon` is
 * empty. Throws a NetError `invalid` if a URL is invalid.
 */
export function startMarathonClient({
  config,
  files,
  log,
  onChange,
  onApps,
}: MarathonDependencies): Marathon | undefined {
  const urls = parseMarathonUrls(config.l7_marathon);
  if (urls.length === 0) return undefined;
  const caller = createMesosCaller(config, files, systemClock);
  const directory = `${config.state_dir}/l7`;
  return new Marathon({
    urls,
    log,
    onChange,
    clock: systemClock,
    random: Math.random,
    ...(onApps && { onApps }),
    get(url, accept, signal) {
      const authorization = caller.authorization?.();
      const headers = { accept, ...(authorization !== undefined && { authorization }) };
      return caller.http({ method: "GET", url, headers, signal });
    },
    saved: () => files.read(`${directory}/marathon.json`),
    save(text) {
      files.makeDirectory(directory, 0o755);
      files.replace(`${directory}/marathon.json`, text, 0o600);
    },
  });
}

/** Throws a NetError `invalid` if a URL is invalid. */
export function parseMarathonUrls(text: string): string[] {
  const urls = splitWords(text);
  const bad = urls.find((url) => !/^https?:\/\//.test(url) || URL.parse(url) === null);
  if (bad !== undefined) {
    throw new NetError("invalid", {
      tried: "use the setting l7_marathon",
      said: `${JSON.stringify(bad)} is not an HTTP or HTTPS URL`,
      remedy: "use a URL such as http://marathon.mesos:8080",
    });
  }
  if (urls.some((url) => URL.parse(url)?.password !== "")) {
    // Reject passwords, because logged error messages include the request URL.
    throw new NetError("invalid", {
      tried: "use the setting l7_marathon",
      said: "a URL contains a password, which would appear in logs",
      remedy:
        "remove the credentials from the URL, write them to a file as " +
        '{"principal": "USER", "secret": "PASSWORD"}, and set mesos_token_file to that file, ' +
        "which dcos-net uses to authenticate to both Mesos and Marathon",
    });
  }
  return urls;
}
