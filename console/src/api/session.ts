// The user's session. Credentials are sent once; the browser keeps only an HttpOnly cookie.
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { type GetResponse, needsLogin, send } from './client';

export type Session = GetResponse<'/api/session'>;

export const SessionContext = createContext<Session | undefined>(undefined);

export function useSession(): Session {
  const session = useContext(SessionContext);
  if (!session) throw new Error('useSession is called outside a page');
  return session;
}

/** Logs in with a password, or with a token if `user` is empty. */
export async function logIn(user: string, secret: string) {
  const bytes = new TextEncoder().encode(`${user}:${secret}`);
  const authorization = user ? `Basic ${btoa(String.fromCharCode(...bytes))}` : `Bearer ${encodeURI(secret.trim())}`;
  await send('/login', { method: 'POST', headers: { authorization } });
  needsLogin.set(false);
}

export async function logOut() {
  await send('/logout', { method: 'POST' });
  needsLogin.set(true);
}
