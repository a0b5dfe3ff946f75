/** The result of the admin request `logins`: the clients that are connected to one node as one user. */

/** A node names at most this many clients for each secret. */
export const LOGIN_CLIENTS_MAX = 100;

/** A client's name, and the host from which it connects. A client can have several connections. */
export type LoggedInClient = readonly [name: string, host: string];

/** The clients of each secret of the user, newest secret first. */
export type LoginReport = readonly (readonly LoggedInClient[])[];
