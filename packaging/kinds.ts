/** What a package is made of. */
export interface Packing {
  readonly arch: Arch;
  readonly executable: string;
  /** Tells packages of one version apart: the higher one is the newer. */
  readonly revision: number;
  /** Packing takes longer than all the rest, which tests don't wait for. */
  readonly compress: boolean;
  /** An empty folder for what is made on the way, on the same file system as the executable. */
  readonly work: string;
  /** Where the package goes. */
  readonly to: string;
}

export const ARCHES = ["x64", "arm64"] as const;
export type Arch = (typeof ARCHES)[number];
