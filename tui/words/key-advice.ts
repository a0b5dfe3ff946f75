/** In Redis and etcdctl, `get` and `put` act on keys. In Concord they act on files, so their errors name the key commands. */
import { existsSync } from 'node:fs';
import { extname } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { write } from '../grammar/write.js';

/** Adds advice to the error of `get <path>` if the file does not exist. */
export function withReadAdvice(error: unknown, path: string): unknown {
  if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') return error;
  return withAdvice(error, `\`get\` downloads a file; to get the value of a key, use \`read ${write(path)}\``);
}

/** Adds advice to the error of `put <local> <path>` if `local` does not exist and has no file name extension. */
export function withWriteAdvice(error: unknown, local: string): unknown {
  if (!(error instanceof ConcordError) || error.code !== 'LOCAL_FILE') return error;
  if (local === '-' || extname(local) !== '' || existsSync(local)) return error;
  return withAdvice(error, `\`put\` uploads a file; to set a key, use \`write ${write(local)} <value>\``);
}

function withAdvice({ code, message, definite, details }: ConcordError, advice: string): ConcordError {
  return new ConcordError(code, `${message.replace(/\.$/, '')}. ${advice}`, { definite, details });
}
