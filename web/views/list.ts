/** Extracts a list's search, offset and sort parameters from the URL. */
export function listQuery(query: URLSearchParams): Readonly<Partial<Record<"search" | "from" | "sort", string>>> {
  const [search, from, sort] = [query.get("search"), query.get("from"), query.get("sort")];
  return { ...(search && { search }), ...(from && /^\d{1,7}$/.test(from) && { from }), ...(sort && { sort }) };
}
