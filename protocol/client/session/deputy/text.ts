/** The keepalive thread's source. The build inlines it as a literal, because bundlers rewrite function source. */
import { programOfThread } from './in-thread.js';

export const PROGRAM: string = programOfThread();
