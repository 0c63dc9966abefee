import { mesosCaller } from "../../cluster/mesos-sources.ts";
import type { Config } from "../../host/config.ts";
import { Marathon } from "../../l7lb/marathon-lb/marathon.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";

export interface MarathonParts {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  /** Told when any application is defined otherwise than before. */
  readonly onChange: () => void;
  readonly onApps?: (apps: readonly unknown[]) => Promise<void>;
}

/** Reads what Marathon says of its applications, with the login of Mesos; undefined where the settings name none.
 *  Throws a NetError `invalid` for a URL that can't be used. */
export function marathonOf({ config, files, log, onChange, onApps }: MarathonParts): Marathon | undefined {
  const urls = config.l7_marathon.split(/[\s,]+/).filter((url) => url !== "");
  if (urls.length === 0) return undefined;
  const bad = urls.find((url) => !/^https?:\/\//.test(url) || URL.parse(url) === null);
  if (bad !== undefined) {
    throw new NetError("invalid", {
      tried: "use the setting l7_marathon",
      said: `${JSON.stringify(bad)} is no URL of http or https`,
      remedy: "write one such as http://marathon.mesos:8080",
    });
  }
  if (urls.some((url) => URL.parse(url)?.password !== "")) {
    // Errors name the URL that was asked.
    throw new NetError("invalid", {
      tried: "use the setting l7_marathon",
      said: "a URL in it has a password, which would stand in logs",
      remedy: "write the URL without the login, and name a file with that by the setting mesos_token_file",
    });
  }
  const caller = mesosCaller(config, files, systemClock);
  const folder = `${config.state_dir}/l7`;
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
    saved: () => files.read(`${folder}/marathon.json`),
    save(text) {
      files.makeDirectory(folder, 0o755);
      files.replace(`${folder}/marathon.json`, text, 0o600);
    },
  });
}
