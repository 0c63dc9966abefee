import { readdirSync } from "node:fs";
import { type Config, SCHEMA } from "../../host/config.ts";
import { Balancer, type PoolSource } from "../../l7lb/balancer.ts";
import { askOver, Control } from "../../l7lb/control.ts";
import { copyErrorPages } from "../../l7lb/error-pages.ts";
import type { Places } from "../../l7lb/places.ts";
import { ProcessCertificates } from "../../l7lb/tls/process.ts";
import type { Shelf } from "../../l7lb/tls/shelf.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { haproxyOf, workerUser } from "./haproxy.ts";

export interface KeepOptions {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  /** Letters, digits and `-` only, because the name appears in unit names and paths. */
  readonly name: string;
  readonly statistics?: Places["statistics"];
  readonly source: PoolSource;
  readonly shelf: Shelf;
  /** Called when the load balancer's status may have changed. */
  readonly onChange?: () => void;
}

/** Starts the reconciler for one pool's HAProxy. */
export function keepPool({ config, files, log, name, statistics, source, shelf, onChange }: KeepOptions): Balancer {
  const [run, state] = [`${config.run_dir}/l7/${name}`, `${config.state_dir}/l7/${name}`];
  const places: Places = {
    config: `${state}/haproxy.cfg`,
    maps: `${state}/maps`,
    runtimeSocket: `${run}/runtime.sock`,
    masterSocket: `${run}/master.sock`,
    user: workerUser(),
    ipv6: hasIpv6(),
    statistics,
    errorPages: copyErrorPages(files, config.l7_error_pages, `${state}/error-pages`, (problem) =>
      log.error("error page not used", { pool: name, problem }),
    ),
  };
  // The unit has fixed paths.
  const hasUnit = (["run_dir", "state_dir", "l7_haproxy"] as const).every(
    (key) => config[key] === SCHEMA[key].fallback,
  );
  const ask = askOver(systemClock);
  return new Balancer({
    name,
    places,
    files,
    log,
    source,
    clock: systemClock,
    random: Math.random,
    control: new Control(places, ask),
    besides: new ProcessCertificates({ shelf, ask, log, socket: places.runtimeSocket }),
    host: haproxyOf(config.l7_haproxy, hasUnit ? `dcos-net-l7@${name}` : undefined, places),
    onChange: onChange ?? (() => {}),
  });
}

function hasIpv6(): boolean {
  try {
    return readdirSync("/proc/sys/net/ipv6/conf").length > 0;
  } catch {
    return false;
  }
}
