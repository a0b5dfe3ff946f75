/**
 * Adds the contents of a small file to the reply of `file.read`. The state machine returns only the lookup, so that the
 * contents never reach the Raft log or a cached response. They are immutable, so they can be read after the lookup.
 */
import { decode } from '../../protocol/encoding/codec.js';
import type { ArgumentOf, ResultOf } from '../../protocol/schema/operations.js';
import { FILE_SERVICE, FIND_RESULT, STAT_RESULT } from '../../protocol/schema/services/files.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import { encodeTyped, type ResultValue } from '../engine/encoded.js';
import type { NodeFiles } from '../files/node-files.js';
import { type Requester, replaceResponse } from '../network/client.js';

const { operations, limits } = FILE_SERVICE;

export interface ContentsSource {
  readonly files: Pick<NodeFiles, 'readPromptly'>;
  /** Returns an error if this node must not serve file contents now, and otherwise null. */
  checkFilesReady(): Error | null;
}

/** Returns the requester through which to respond to `read`. It is `client` itself for any other operation. */
export function withFileContents(client: Requester, read: MessageOf<'read'>, source: ContentsSource): Requester {
  if (read.operation !== operations['file.read'].number) return client;
  const respond: Requester['respond'] = (response) => {
    if (response.kind !== 'reply' || !response.ok) return client.respond(response);
    const [found] = (decode(response.result) as ResultOf<'file.read'>) ?? [];
    if (found === undefined) return client.respond(response);
    const { root, size } = FIND_RESULT.toFields(STAT_RESULT.toFields(found).row);
    const { bytes_max } = operations['file.read'].argument.toFields(decode(read.body) as ArgumentOf<'file.read'>);
    const isWanted = size > 0 && size <= Math.min(bytes_max, limits.small_file_bytes_max.value);
    if (!isWanted || source.checkFilesReady() !== null) return client.respond(response);
    client.queueLargeResponse((done) =>
      source.files.readPromptly(root, (contents) => {
        // A commit can state a wrong size for its root, and a larger chunk would exceed the limit of the response.
        client.respond(
          contents?.length === size
            ? { ...response, result: encodeTyped<ResultValue<'file.read'>>([found, contents]) }
            : response,
        );
        done();
      }),
    );
  };
  return { ...replaceResponse(client, (response) => response), respond };
}
