// The node's JSON API.
export type { GetParams, GetResponse, PostBody, PostParams, PostResponse, Previewed, Schema } from './client';
export { ApiError, apiUrl, change, get, messageOf, post } from './client';
export * from './query';
export { type Session, useSession } from './session';
