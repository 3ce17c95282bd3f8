// Addresses of pages: `#/jobs/12`, `#/jobs?user=a&page=2`. They never contain the token.

/** @typedef {{section: string, id: string, params: URLSearchParams}} Route */
/** @typedef {Record<string, string | number | null | undefined>} Params */

/** @returns {Route} */
export function currentRoute() {
  const [, path, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  const [section, id = ""] = path.split("/").map(decode);
  return { section, id, params: new URLSearchParams(query) };
}

/** @param {string} text */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/**
 * Formats the parameters that are not empty, with a leading `?`.
 * @param {Params} params
 */
export function queryString(params) {
  const given = Object.entries(params).filter(([, value]) => (value ?? "") !== "");
  const query = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return query && `?${query}`;
}

/**
 * @param {string} section
 * @param {string | number} [id]
 * @param {Params} [params]
 */
export function href(section, id = "", params = {}) {
  return `#/${section}${id === "" ? "" : `/${encodeURIComponent(id)}`}${queryString(params)}`;
}

/**
 * The address of the same page with some parameters changed.
 * @param {Route} route
 * @param {Params} changes
 */
export function withParams(route, changes) {
  return href(route.section, route.id, { ...Object.fromEntries(route.params), ...changes });
}
