import type { TaskPort } from "./task.ts";

/** A port, or `count` consecutive ports that begin with it. */
export type PortRange = TaskPort & { readonly count?: number };

/** Merges consecutive ports for display. A port with a name or a virtual IP stays separate. */
export function mergePortRanges(ports: readonly TaskPort[]): PortRange[] {
  const ranges: PortRange[] = [];
  for (const port of ports) {
    const last = ranges.at(-1);
    if (last !== undefined && continues(port, last)) ranges.splice(-1, 1, { ...last, count: (last.count ?? 1) + 1 });
    else ranges.push(port);
  }
  return ranges;
}

/** Formats a range as `8080-8081→80-81/tcp`, with the host ports first. */
export function formatPortRange({ host, container, protocol, count = 1 }: PortRange): string {
  const firsts = [host, container].filter((port) => port !== undefined);
  return `${firsts.map((first) => (count === 1 ? first : `${first}-${first + count - 1}`)).join("→")}/${protocol}`;
}

function continues(port: TaskPort, range: PortRange): boolean {
  const next = (first: number | undefined): number | undefined => first && first + (range.count ?? 1);
  return (
    [port, range].every(({ name, vips }) => name === undefined && vips.length === 0) &&
    port.protocol === range.protocol &&
    port.host === next(range.host) &&
    port.container === next(range.container)
  );
}
