/** Importing an embedded file yields its path. */
declare module "*.gz" {
  const path: string;
  export default path;
}
