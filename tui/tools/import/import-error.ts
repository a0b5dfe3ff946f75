/** An error of an import or export with its own next step, because the default hint of its code is about other commands. */
import { ConcordError } from '../../../protocol/errors.js';

export class ImportError extends ConcordError {
  readonly #hint: string;

  constructor(code: ConcordError['code'], message: string, hint: string) {
    super(code, message);
    this.#hint = hint;
  }

  override get hint(): string {
    return this.#hint;
  }
}
