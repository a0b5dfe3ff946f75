/** Validates a client's name, and reads its default from the environment. */
import { checkName, throwInvalid } from './session/arguments.js';

/** Nodes also reject a client id with control characters, but not until the client opens a session. */
export function checkClientId(label: string, value: unknown): string {
  const clientId = checkName(label, value);
  if (/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u.test(clientId)) throwInvalid(`${label} must not contain control characters`);
  return clientId;
}

/** Returns undefined if CONCORD_CLIENT_ID is unset or empty. @throws ConcordError INVALID */
export function readClientIdVariable(): string | undefined {
  const value = process.env['CONCORD_CLIENT_ID'];
  return value ? checkClientId('CONCORD_CLIENT_ID', value) : undefined;
}
