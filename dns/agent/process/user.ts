import type { User } from "../../../kernel/system/privileges.ts";
import { NetError } from "../../../lib/error.ts";
import type { Files } from "../../../lib/storage/files.ts";

const ACCOUNT = "dcos-net-dns";
/** These IDs lie above those of useradd and of systemd's dynamic users, but within the 65,536 of a system container. */
const SPARE_IDS = { first: 65_520, last: 65_529 } as const;
const MAX_FILE_BYTES = 1 << 26;

/**
 * Returns the account `dcos-net-dns` if the host has one, and otherwise an ID that no local user can assume. Processes
 * that share an ID, such as that of `nobody`, can signal each other. Only files are read, because a directory service
 * might need DNS. Throws a NetError `invalid`.
 */
export function selectDnsUser(files: Pick<Files, "read">): User {
  const read = (name: string): string[][] =>
    new TextDecoder()
      .decode(files.read(`/etc/${name}`, MAX_FILE_BYTES))
      .split("\n")
      .map((line) => line.split(":"));
  const users = read("passwd").map(([name, , uid, gid]) => ({ name, uid: Number(uid), gid: Number(gid) }));
  const account = users.find(({ name }) => name === ACCOUNT);
  if (account !== undefined) {
    const { uid, gid } = account;
    if (uid > 0 && gid > 0 && users.every((other) => other.name === ACCOUNT || other.uid !== uid)) return { uid, gid };
    throw createError(`${ACCOUNT} shares its user ID or has the group root`);
  }
  const taken = new Set([
    ...users.flatMap(({ uid, gid }) => [uid, gid]),
    ...read("group").map(([, , gid]) => Number(gid)),
  ]);
  const delegated = [...read("subuid"), ...read("subgid")].map((fields) => fields.map(Number));
  for (let id: number = SPARE_IDS.first; id <= SPARE_IDS.last; id++) {
    const isDelegated = delegated.some(([, first = 0, count = 0]) => id >= first && id < first + count);
    if (!isDelegated && !taken.has(id)) return { uid: id, gid: id };
  }
  throw createError(`the IDs ${SPARE_IDS.first} to ${SPARE_IDS.last} are in use`);
}

function createError(reason: string): NetError {
  const remedy = `create a separate account: \`useradd --system --user-group ${ACCOUNT}\``;
  return new NetError("invalid", { tried: "select a user for the DNS process", reason, remedy });
}
