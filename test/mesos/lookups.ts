import { expect } from "chai";
import { retry } from "../support/wait.ts";

const PAUSE_MS = 200;

/** A host or a task. */
export interface Resolver {
  readonly name: string;
  /** Resolves a name with the C library and the local resolv.conf. */
  resolve(name: string): Promise<string[]>;
}

export function parseGetent(output: string): string[] {
  return [...new Set(output.match(/^\S+/gm))];
}

/** Waits until `name` resolves to exactly these addresses on each resolver. */
export async function expectResolved(
  resolvers: readonly Resolver[],
  name: string,
  addresses: readonly string[],
): Promise<void> {
  for (const each of resolvers)
    await retry(
      async () => void expect(await each.resolve(name), `${name} on ${each.name}`).to.have.members(addresses),
    );
}

/** Resolves `name` continuously. The returned function stops, and describes each answer other than `addresses`. */
export function watchLookups(
  resolvers: readonly Resolver[],
  name: string,
  addresses: readonly string[],
): () => Promise<string[]> {
  let isStopped = false;
  const wrong: string[] = [];
  const running = Promise.all(
    resolvers.map(async (each) => {
      while (!isStopped) {
        const answer = await each.resolve(name);
        if (!Bun.deepEquals(answer.toSorted(), addresses.toSorted()))
          wrong.push(`${new Date().toISOString()} ${name} on ${each.name}: [${answer}]`);
        await Bun.sleep(PAUSE_MS);
      }
    }),
  );
  return async () => {
    isStopped = true;
    await running;
    return wrong;
  };
}
