/** The gateway's HTTPS certificate, which a tool such as cert-manager can replace while the gateway runs. */
import { readFileSync } from 'node:fs';
import { createSecureContext, type Server } from 'node:tls';
import { ConcordError } from '../../protocol/errors.js';
import { requirePrivateKey } from '../../protocol/tls/credentials.js';
import { decodePem, parseCertificates } from '../../protocol/tls/pem.js';

const RELOAD_INTERVAL_MS = 10_000;

export class ServerCertificate {
  readonly #paths: readonly [cert: string, key: string];
  #loaded;

  /** @throws ConcordError BAD_CONFIG */
  constructor(certPath: string, keyPath: string) {
    this.#paths = [certPath, keyPath];
    this.#loaded = this.#load();
  }

  get pem(): { readonly cert: string; readonly key: string } {
    return this.#loaded.pem;
  }

  hasName(name: string): boolean {
    return this.#loaded.x509.checkHost(name) !== undefined;
  }

  keepCurrent(server: Server, log: (message: string) => void): void {
    const reload = () => {
      const { cert } = this.pem;
      try {
        this.#loaded = this.#load();
      } catch (error) {
        log(`${(error as Error).message}; the gateway keeps its previous certificate`);
      }
      if (this.pem.cert === cert) return;
      server.setSecureContext(this.pem);
      log('the gateway serves a new certificate');
    };
    setInterval(reload, RELOAD_INTERVAL_MS).unref();
  }

  #load() {
    try {
      const [certPath, keyPath] = this.#paths;
      const cert = decodePem('cert', readFileSync(certPath));
      // OpenSSL also serves certificates with these PEM labels.
      const [x509, ...intermediates] = parseCertificates('cert', cert.replace(/(TRUSTED|X509) (?=CERTIFICATE-)/g, ''));
      const key = requirePrivateKey(x509, intermediates, decodePem('key', readFileSync(keyPath)));
      createSecureContext({ cert, key });
      return { pem: { cert, key }, x509 };
    } catch (error) {
      throw new ConcordError(
        'BAD_CONFIG',
        `cannot load ${this.#paths.join(' and ')} as a PEM certificate and its key: ${(error as Error).message}`,
      );
    }
  }
}
