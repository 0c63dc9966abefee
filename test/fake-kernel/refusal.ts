/**
 * A fake kernel error: an errno name and an optional extended ACK message. `FakeKernel` converts it to a NetError that
 * names the operation.
 */
export class KernelRefusal extends Error {
  constructor(
    readonly errno: string,
    readonly reason = "",
  ) {
    super(`${errno} ${reason}`);
  }
}
