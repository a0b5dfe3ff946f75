/** The keepalive thread's source. The build inlines it as a literal, because bundlers rewrite function source. */
import { buildThreadSource } from './thread-program.js';

export const THREAD_SOURCE: string = buildThreadSource();
