/** Declares the operations that transfer a job's body or result in chunks, if it is too large for one command. */

import { orNull, text, u32 } from '../../../encoding/fields.js';
import { identifier, opaqueBytes, ranged } from '../../primitives/bounds.js';
import { limitedGauge } from '../../primitives/metric.js';
import { param, params } from '../../primitives/params.js';
import { command, limit, read, scaledLimit } from '../service.js';
import { JOB_REFERENCE } from './bullmq.js';
import { onQueue } from './queue-access.js';
import { queuePrefix } from './queue-model.js';

export const VALUE_ID_LENGTH = 32;
/** The size of each chunk of a value except the last. */
export const JOB_CHUNK_BYTES = 500_000;

export const chunkCountOf = (size: number) => Math.ceil(size / JOB_CHUNK_BYTES);

const limits = {
  chunked_value_bytes_max: limit(
    (16 << 20) + 5,
    'Encoded size of a job body or result that is stored in chunks: 16 MiB and a MessagePack header. Error: `TOO_BIG`.',
  ),
  job_chunk_bytes_max: scaledLimit(
    12 * 2 ** 30,
    'Total size of the chunked job bodies and results in a shard, including uploads. Error: `QUEUE_FULL`.',
  ),
  value_lease_ms_max: limit(600_000, 'Time for which a shard keeps an unused upload after its last chunk.'),
  event_value_ms_max: limit(
    60_000,
    'Time for which the listeners of job events can download a chunked result if its job is not retained. A shard that lacks space drops the result earlier.',
  ),
};

const ID = param(
  'id',
  ranged('id', text(VALUE_ID_LENGTH), VALUE_ID_LENGTH, VALUE_ID_LENGTH),
  'the ID of the value: 32 random hexadecimal digits in lower case',
);
const INDEX = param('index', identifier('index', u32), 'the position of the chunk, from 0');
const chunk = opaqueBytes('chunk', JOB_CHUNK_BYTES);

export const JOB_CHUNK_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    queue_chunk_bytes: limitedGauge(
      'bytes',
      ['group'],
      'Total size of the job bodies and results that the shard stores in chunks, including uploads.',
    ),
  },
  operations: {
    'queue.upload': command(143, {
      since: 8,
      ...onQueue('produce', 'consume'),
      grows: true,
      argument: params(
        ID,
        param('size', ranged('size', u32, 1, limits.chunked_value_bytes_max.value, 'TOO_BIG'), 'the size of the value'),
        INDEX,
        param('chunk', chunk, `${JOB_CHUNK_BYTES} bytes of the value, or its rest`),
        param('job', JOB_REFERENCE, 'the ID or key of the job that gets the value, or 0 for a new job'),
      ),
      result: orNull(u32),
      description:
        'Stores the next chunk of a body or result for a job of the queue. After the last chunk, a command can carry a reference in place of the value. The first chunk reserves the whole size in the queue, unless `job` is in flight. If the upload has ended with its session or lease, later chunks and commands with its reference fail with `INVALID` and the detail `upload`. Result: nil.',
      text: ({ size, index }, queue) => `${queuePrefix(queue)}upload chunk ${index + 1} of ${chunkCountOf(size)}`,
    }),
    'queue.download': read(145, {
      since: 8,
      // The ID of a value is random, so a worker knows only those of the jobs that it has received.
      ...onQueue('read', 'consume'),
      argument: params(ID, INDEX),
      result: orNull(chunk),
      description:
        "Returns a chunk of the body or result of a job of the queue, or of the result of such a job's child. Result: the chunk, or nil if the queue no longer has the value.",
      text: ({ index }, queue) => `${queuePrefix(queue)}download chunk ${index + 1}`,
    }),
    'queue.release_value': command(146, {
      since: 8,
      isHousekeeping: true,
      ...onQueue('produce', 'consume'),
      argument: params(ID),
      result: orNull(u32),
      description:
        "Ends the session's lease on an upload that no command has stored. A value that a job has stays. Result: nil.",
      text: (_, queue) => `${queuePrefix(queue)}end the upload of a chunked value`,
    }),
  },
} as const;
