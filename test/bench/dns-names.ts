/** The benchmark zone. Its names are as long as real task names. */
export const BENCH_ZONE = "dcos.thisdcos.directory";

export function benchName(index: number): string {
  return `app-${index}.marathon.containerip.${BENCH_ZONE}`;
}

export function benchAddress(index: number): string {
  return `9.${(index >> 16) & 255}.${(index >> 8) & 255}.${index & 255}`;
}
