/** Extracts a list's search and offset parameters from the URL. */
export function listQuery(query: URLSearchParams): { readonly search?: string; readonly from?: string } {
  const [search, from] = [query.get("search"), query.get("from")];
  return { ...(search && { search }), ...(from && /^\d{1,7}$/.test(from) && { from }) };
}
