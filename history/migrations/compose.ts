type Digests = readonly string[] | undefined;

/**
 * Up to 0.5.0, the record of a Compose project has no hashes, so its files stand in for them. A numbered migration
 * cannot read the files, because they can be on a network file system that does not respond.
 */
export async function readRecordDigests(
  record: { readonly files: readonly string[]; readonly digests?: Digests },
  readDigests: (files: readonly string[]) => Promise<Digests>,
): Promise<Digests> {
  return record.digests ?? (await readDigests(record.files));
}
