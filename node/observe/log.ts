/** The node's own log: one JSON line an event, written to a file in its data folder, never to a terminal. */
import { mkdirSync, openSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { type Logger, pino } from 'pino';
import { makeFolder } from '../../protocol/durable-folder.js';
import { redactSecrets } from '../../protocol/secret-text.js';
import { LogFile } from './log-file.js';

/** A log that can be flushed before the process ends. */
export interface NodeLog {
  event(event: string, facts: Readonly<Record<string, unknown>>): void;
  error(error: Error, message: string): void;
  flush(): void;
}

/** Events that mean a bug in Concord. They are logged at the error level. */
const FAULTS: ReadonlySet<string> = new Set(['replica stopped', 'replicas differ', 'internal error']);

/** Opens `<folder>/node.log` for appending. */
export function openNodeLog(folder: string, node: string): NodeLog {
  makeFolder(dirname(resolve(folder)));
  // Its own name becomes durable with the identity in it.
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const file = new LogFile(openSync(`${folder}/node.log`, 'a', 0o600));
  // A secret can be pasted by mistake wherever a name belongs.
  const redacting = { write: (line: string) => file.write(redactSecrets(line)) };
  const logger: Logger = pino({ base: { node }, timestamp: pino.stdTimeFunctions.isoTime }, redacting);
  const count = () => (file.dropped === 0 ? {} : { dropped: file.dropped });
  return {
    event: (event, facts) => logger[FAULTS.has(event) ? 'error' : 'info']({ ...facts, ...count() }, event),
    error: (error, message) => logger.error({ err: error, ...count() }, message),
    flush: () => file.flush(),
  };
}
