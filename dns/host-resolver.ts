import type { Ip } from "../lib/address.ts";
import { renderResolvConf, selectUpstreams } from "./resolv-conf.ts";
import type { ResolvConfFile } from "./resolv-conf-file.ts";

export interface HostResolverOptions {
  readonly file: ResolvConfFile;
  /** If false, the file is never written. */
  readonly isKept: boolean;
  /** Candidate name server addresses, in order of preference. */
  readonly servers: readonly Ip[];
  /** All of this server's addresses, which are excluded from the upstreams. */
  readonly own: readonly Ip[];
  /** Domains for the search list. */
  readonly search: readonly string[];
}

/** Points the host's resolver at this server and provides the original name servers as upstreams. */
export class HostResolver {
  readonly #options: HostResolverOptions;

  constructor(options: HostResolverOptions) {
    this.#options = options;
  }

  /** Returns the name servers from the original resolv.conf. */
  upstreams(): Ip[] {
    const { file, own } = this.#options;
    return selectUpstreams(file.before(), own);
  }

  /**
   * Writes the server's bound addresses to resolv.conf. Does nothing if no address is bound yet. Returns true if the
   * file changed. Throws a NetError `io`.
   */
  keep(isListeningOn: (ip: Ip) => boolean): boolean {
    const { file, isKept, servers, search } = this.#options;
    const answering = servers.filter(isListeningOn);
    if (!isKept || answering.length === 0) return false;
    return file.apply(renderResolvConf({ servers: answering, search, before: file.before() }));
  }
}
