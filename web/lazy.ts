/** Defers `create` until the first use. Creating an `Intl` formatter loads locale data, which would delay start-up. */
export function lazy<T extends object>(create: () => T): () => T {
  let value: T | undefined;
  return () => {
    value ??= create();
    return value;
  };
}
