// The token that permits changes on a node without authentication. It arrives in a link, as `#token=TOKEN`.

/** A proxy may serve several nodes under one origin. */
const KEY = `ottla.token.${location.pathname}`;

function stored(): string | null {
  try {
    return localStorage.getItem(KEY);
  } catch {
    return null;
  }
}

let token = stored();

export const changeToken = () => token;

/** Moves a token from the address into the browser's storage, so that it is not shared with a copied link. */
export function takeToken(): boolean {
  const given = /^#token=([\w-]+)$/.exec(location.hash)?.[1];
  if (!given) return false;
  token = given;
  history.replaceState(null, '', '#/');
  try {
    localStorage.setItem(KEY, given);
  } catch {
    // The browser blocks storage, so the token lasts until the page is reloaded.
  }
  return true;
}
