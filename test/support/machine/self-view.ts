import type { ComposeHost } from "./compose-host.ts";

/** The directory with the lookup programs, on the host and in the containers. */
const PROGRAMS = "/run/lookup";
export const LOOKUP_VOLUME = `${PROGRAMS}:${PROGRAMS}:ro`;

/** Resolves each argument for each address family, and then resolves each address back to a name. */
const LOOKUP_SOURCE = `
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

int main(int argc, char **argv) {
  const int families[] = {AF_UNSPEC, AF_INET, AF_INET6};
  const char *titles[] = {"any", "IPv4", "IPv6"};
  for (int name = 1; name < argc; name++) {
    for (int family = 0; family < 3; family++) {
      // On an internal network, a lookup can wait for its timeout.
      if (fork() > 0) continue;
      struct addrinfo hints = {.ai_family = families[family], .ai_socktype = SOCK_STREAM, .ai_flags = AI_CANONNAME};
      struct addrinfo *found = NULL;
      int error = getaddrinfo(argv[name], NULL, &hints, &found);
      if (error) printf("%s %s: %s\\n", argv[name], titles[family], gai_strerror(error));
      for (struct addrinfo *each = found; each; each = each->ai_next) {
        char address[256], reverse[256];
        getnameinfo(each->ai_addr, each->ai_addrlen, address, sizeof address, NULL, 0, NI_NUMERICHOST);
        error = getnameinfo(each->ai_addr, each->ai_addrlen, reverse, sizeof reverse, NULL, 0, NI_NAMEREQD);
        printf("%s %s: %s canonical %s reverse %s\\n", argv[name], titles[family], address, found->ai_canonname,
               error ? gai_strerror(error) : reverse);
      }
      return 0;
    }
  }
  while (wait(NULL) > 0) {}
}`;

/** The lines of each source that a container's process can read, by `SERVICE SOURCE`. */
export type SelfView = Record<string, string[]>;

interface Container {
  readonly Id: string;
  readonly Config: { readonly Hostname: string; readonly Labels: Record<string, string> };
  readonly Name: string;
  readonly NetworkSettings: { readonly Networks: Record<string, { IPAddress: string; GlobalIPv6Address: string }> };
}

export async function buildLookupPrograms({ host }: ComposeHost): Promise<void> {
  await host.machine.write(`${PROGRAMS}/lookup.c`, LOOKUP_SOURCE);
  await host.must(`cd ${PROGRAMS} && gcc -static -o glibc lookup.c 2>&1 && musl-gcc -static -o musl lookup.c`);
}

/**
 * Reads each running container's view of the network. Addresses, IDs and interface names become their roles. `roles`
 * remembers earlier addresses, which Docker 20.10 leaves in /etc/hosts after a disconnection.
 */
export async function readSelfView(lab: ComposeHost, roles: Map<string, string>): Promise<SelfView> {
  const containers: Container[] = JSON.parse(await lab.host.must("docker inspect $(docker ps --quiet)"));
  const serviceOf = ({ Config }: Container): string => Config.Labels["com.docker.compose.service"] ?? "";
  const names = containers.flatMap((each) => [serviceOf(each), each.Name.slice(1), each.Id.slice(0, 12)]);
  for (const container of containers) {
    roles.set(container.Id.slice(0, 12), `<ID of ${serviceOf(container)}>`);
    for (const [network, { IPAddress, GlobalIPv6Address }] of Object.entries(container.NetworkSettings.Networks)) {
      roles.set(IPAddress, `<${serviceOf(container)} on ${network}>`);
      roles.set(GlobalIPv6Address, `<${serviceOf(container)} on ${network}, IPv6>`);
    }
  }
  const view: SelfView = {};
  const describe = async (container: Container): Promise<void> => {
    const service = serviceOf(container);
    const read = async (command: string) =>
      (await lab.host.must(`docker exec ${container.Id} ${command}`)).trim().split("\n");
    const addresses = await read("busybox ip -o address");
    const links = new Map<string, string>();
    for (const [network, { IPAddress }] of Object.entries(container.NetworkSettings.Networks)) {
      const name = addresses.find((line) => line.includes(` ${IPAddress}/`))?.split(/\s+/)[1];
      links.set(name ?? "", `<link to ${network}>`);
    }
    const toRoles = (lines: readonly string[]): string[] =>
      lines
        .map((line) => line.replaceAll(/(?:::ffff:)?[\da-f.:]{7,}/g, (word) => roles.get(word) ?? word))
        .map((line) => line.replaceAll(/\beth\d/g, (name) => links.get(name) ?? name))
        .map((line) => line.replaceAll(/\s+/g, " ").trim())
        .sort();
    // Docker attaches a container's networks in random order, which determines the first of its own addresses.
    const hideOwnNetwork = (line: string): string => line.replace(/ on \w+/, "");
    const lookups = async (program: string): Promise<string[]> => {
      const own = toRoles(await read(`${PROGRAMS}/${program} ${container.Config.Hostname}`)).map(hideOwnNetwork);
      const others = [...names, "localhost", "missing"].filter((name) => name !== container.Config.Hostname);
      const qualified = containers.map((each) => `${serviceOf(each)}.shop_front`);
      return [...own, ...toRoles(await read(`${PROGRAMS}/${program} ${[...others, ...qualified].join(" ")}`))];
    };
    const linkLines = (await read("busybox ip -o link")).map((line) => line.replace(/^\d+: |@if\d+| link\/.*/g, ""));
    const [glibc, musl] = await Promise.all([lookups("glibc"), lookups("musl")]);
    const routes = (await read("sh -c 'busybox ip route; busybox ip -6 route'")).map((line) =>
      line.replace(/via \S+/, "via <gateway>").replace(/^(?!fe80|ff00)[\da-f.:]+\/(?:16|64)(?= dev)/, "<subnet>"),
    );
    const interfaces = linkLines.map((line) => line.replace(/:.*/, ""));
    const sources = {
      hosts: toRoles(await read("cat /etc/hosts")),
      resolver: await read("cat /etc/resolv.conf"),
      // The order of several interfaces is random too.
      interfaces: Object.keys(container.NetworkSettings.Networks).length > 1 ? interfaces.sort() : interfaces,
      links: toRoles(linkLines.map((line) => line.replace(/@if\d+| qdisc.*/g, ""))),
      addresses: toRoles(
        addresses.map((line) =>
          line.replace(/^\d+: |brd \S+|tentative|\\.*/g, "").replace(/fe80:[\da-f:]+/, "<link-local>"),
        ),
      ),
      routes: toRoles(routes),
      rules: await read("busybox ip rule"),
      glibc,
      musl,
    };
    for (const [source, lines] of Object.entries(sources)) view[`${service} ${source}`] = lines;
  };
  await Promise.all(containers.map(describe));
  return view;
}
