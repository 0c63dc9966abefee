/** Returns a claim's key: `<family>/<name>`. */
export function vipKey({ name, address }: { readonly name: string; readonly address: string }): string {
  return `${address.includes(":") ? 6 : 4}/${name}`;
}
