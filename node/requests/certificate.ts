/** The admin word `certificate`: an operator reads the three files of this node, its key among them, and replaces them. Whoever may operate could invite himself, and be given the same. */
import { ConcordError } from '../../protocol/errors.js';
import { text } from '../../protocol/fields.js';
import type { NodeCertificate } from '../world/world.js';
import type { Respond } from './admin.js';

/** Length of one file. A chain of ten certificates has a tenth of it. */
const PEM_LENGTH_MAX = 200_000;
const pemField = text(PEM_LENGTH_MAX);

/**
 * `{}` returns the files, and `{cert, key, ca}` replaces them. `{status: true}` returns the node's authorities, and why
 * it has refused its files. @throws FieldError, ConcordError
 */
export function handleCertificateRequest(
  certificate: NodeCertificate | undefined,
  argument: Readonly<Record<string, unknown>>,
  done: Respond,
): void {
  if (certificate === undefined) throw new ConcordError('INVALID', 'this node has no certificate');
  if (Object.keys(argument).length === 0) {
    done(null, certificate.files);
    return;
  }
  if (argument['status'] === true) {
    done(null, { ...certificate.authorities, refusal: certificate.rejectionReason });
    return;
  }
  const { cert, key, ca } = argument;
  certificate.replace({ cert: pemField.check(cert), key: pemField.check(key), ca: pemField.check(ca) }, (error) =>
    done(error, error === null),
  );
}
