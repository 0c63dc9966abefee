import { CELL_VALUE, CONNECTION_VALUE, PART, PART_BITS, PARTS } from "./socket-layout.ts";
import type { ProgramWriter } from "./socket-program-writer.ts";

/** Stack offsets of the socket cookie, the CONNECTION_VALUE record and 16 bytes of private scratch space. */
export interface RecordStack {
  readonly cookie: number;
  readonly connection: number;
  readonly scratch: number;
}

/** Scratch layout: a pointer to the `held` count, then the part's key. */
const SCRATCH = { held: 0, part: 8 } as const;

/**
 * Records or replaces a socket's connection, using the overflow map `crowded` if another socket occupies its cell (see
 * `PART`). The cell's cookie is cleared first and written last. Jumps to "allow" if the array lookup fails.
 */
export function recordConnection(writer: ProgramWriter, stack: RecordStack): void {
  const countPointer = stack.scratch + SCRATCH.held;
  findCell(writer, stack);
  writer.store(8, "r10", countPointer, "r0");
  if (writer.isRecent) {
    writer.move("r3", "r0").move("r0", 0).move("r1", 1).compareAndSwap("r3", 0, "r1").jumpIf("r0", "==", 0, "its own");
    jumpUnlessOwner(writer, stack, "taken");
    writer.store(8, "r2", CELL_VALUE.cookie, 0).label("its own");
    writer.copy("r2", CELL_VALUE.connection, "r10", stack.connection, CONNECTION_VALUE.bytes);
    writer.load(8, "r1", "r10", stack.cookie).store(8, "r2", CELL_VALUE.cookie, "r1").jump("noted").label("taken");
  }
  writer.update("crowded", stack.cookie, stack.connection, true).jumpIf("r0", "==", 0, "one more");
  writer.update("crowded", stack.cookie, stack.connection).jump("noted");
  writer.label("one more").load(8, "r1", "r10", countPointer).move("r2", 1).atomicAdd("r1", 0, "r2");
  writer.label("noted");
}

/** Deletes a socket's connection record. Jumps to "allow" if the array lookup fails. */
export function deleteConnection(writer: ProgramWriter, stack: RecordStack): void {
  const countPointer = stack.scratch + SCRATCH.held;
  findCell(writer, stack);
  writer.load(8, "r1", "r0", 0).jumpIf("r1", "==", 0, "forgotten").store(8, "r10", countPointer, "r0");
  jumpUnlessOwner(writer, stack, "elsewhere");
  writer.store(8, "r2", CELL_VALUE.cookie, 0).jump("one less");
  writer.label("elsewhere").remove("crowded", stack.cookie).jumpIf("r0", "!=", 0, "forgotten");
  writer.label("one less").load(8, "r1", "r10", countPointer).move("r2", -1);
  // The cell must be cleared before another socket can acquire it.
  if (writer.isRecent) writer.fetchAndAdd("r1", 0, "r2");
  else writer.atomicAdd("r1", 0, "r2");
  writer.label("forgotten");
}

/** Points r0 at the socket's connection record. Jumps to "allow" if there is none. */
export function findConnection(writer: ProgramWriter, stack: RecordStack): void {
  findCell(writer, stack);
  writer.load(8, "r1", "r0", 0).jumpIf("r1", "==", 0, "allow");
  jumpUnlessOwner(writer, stack, "elsewhere");
  writer.move("r0", "r2").compute("add", "r0", CELL_VALUE.connection).jump("found");
  writer.label("elsewhere").lookUp("crowded", stack.cookie).jumpIf("r0", "==", 0, "allow").label("found");
}

/** Points r0 at the socket's `held` count and r2 at its cell. Clobbers r1 and r3. */
function findCell(writer: ProgramWriter, stack: RecordStack): void {
  const part = stack.scratch + SCRATCH.part;
  writer
    .load(8, "r1", "r10", stack.cookie)
    .compute("rsh", "r1", PART_BITS)
    .compute("and", "r1", PARTS - 1);
  // The array lookup cannot fail, but the verifier requires the check.
  writer.store(4, "r10", part, "r1").lookUp("connections", part).jumpIf("r0", "==", 0, "allow");
  writer.load(8, "r1", "r10", stack.cookie).compute("and", "r1", 2 ** PART_BITS - 1);
  writer.move("r3", "r1").compute("mul", "r3", CELL_VALUE.bytes);
  writer.move("r2", "r0").compute("add", "r2", "r3").compute("add", "r2", PART.cells);
  writer.compute("lsh", "r1", 3).compute("add", "r0", "r1");
}

/** Jumps to `elsewhere` unless the socket owns the cell at r2. Clobbers r1 and r3. */
function jumpUnlessOwner(writer: ProgramWriter, stack: RecordStack, elsewhere: string): void {
  writer.load(8, "r1", "r10", stack.cookie).load(8, "r3", "r2", CELL_VALUE.cookie);
  writer.jumpIf("r1", "!=", "r3", elsewhere);
}
