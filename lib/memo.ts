/** Memoizes the result for each argument for as long as the argument exists. The argument must be immutable. */
export function memoWeak<A extends object, R extends object>(compute: (argument: A) => R): (argument: A) => R {
  const results = new WeakMap<A, R>();
  return (argument) => {
    let result = results.get(argument);
    if (result === undefined) {
      result = compute(argument);
      results.set(argument, result);
    }
    return result;
  };
}

interface ListNode<A extends object, R> {
  next?: WeakMap<A, ListNode<A, R>>;
  result?: R;
}

/** Memoizes the result for each sequence of immutable items. Discards all results when `maxSize` is reached. */
export function memoByItems<A extends object, R extends object>(
  maxSize: number,
  compute: (items: readonly A[]) => R,
): (items: readonly A[]) => R {
  let root: ListNode<A, R> = {};
  let size = 0;
  return (items) => {
    if (size >= maxSize) [root, size] = [{}, 0];
    let node = root;
    for (const item of items) {
      node.next ??= new WeakMap();
      let next = node.next.get(item);
      if (next === undefined) {
        next = {};
        node.next.set(item, next);
      }
      node = next;
    }
    if (node.result === undefined) size++;
    node.result ??= compute(items);
    return node.result;
  };
}

/** Memoizes the most recent call. Arguments are compared by identity and must be immutable. */
export function memoLast<A extends readonly unknown[], R>(compute: (...args: A) => R): (...args: A) => R {
  let last: { readonly args: A; readonly result: R } | undefined;
  return (...args) => {
    if (last === undefined || last.args.some((arg, index) => arg !== args[index])) {
      last = { args, result: compute(...args) };
    }
    return last.result;
  };
}
