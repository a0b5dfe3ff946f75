/**
 * The admin request `certificate`: reads or replaces this node's certificate, private key and CA file. Returning the
 * key grants nothing new, because an operator could also get it by using an invitation.
 */

import { text } from '../../protocol/encoding/fields.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ActiveCertificate } from '../environment/environment.js';
import type { ClientConnection } from '../network/clients.js';
import type { AdminResponder } from './admin.js';

/** Maximum length of one PEM file, about ten times that of a chain of ten certificates. */
const PEM_LENGTH_MAX = 200_000;
const pemField = text(PEM_LENGTH_MAX);

/**
 * `{}` returns the PEM files, and `{cert, key, ca}` replaces them. `{status: true}` returns the node's CAs, the name
 * that it expects, the users that are connected with another name, and why it rejected the files on disk, if it did.
 * @throws FieldError, ConcordError
 */
export function handleCertificateRequest(
  certificate: ActiveCertificate | undefined,
  clients: Iterable<ClientConnection>,
  argument: Readonly<Record<string, unknown>>,
  done: AdminResponder,
): void {
  if (certificate === undefined) throw new ConcordError('INVALID', 'this node has no certificate');
  if (Object.keys(argument).length === 0) {
    done(null, certificate.files);
    return;
  }
  if (argument['status'] === true) {
    const { authorities, name, rejectionReason } = certificate;
    const users = [...clients].flatMap(({ user, serverName }) =>
      user === undefined || ['', name.toLowerCase()].includes(serverName.toLowerCase()) ? [] : [user],
    );
    done(null, { ...authorities, tls_name: name, other_name_users: [...new Set(users)], refusal: rejectionReason });
    return;
  }
  const { cert, key, ca } = argument;
  certificate.replace({ cert: pemField.check(cert), key: pemField.check(key), ca: pemField.check(ca) }, (error) =>
    done(error, error === null),
  );
}
