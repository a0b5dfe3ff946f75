/** With `node --import <URL>`, makes a program load the oldest supported version of some libraries. */
import { registerHooks } from 'node:module';

const LIBRARY = /^(express-session|express-rate-limit|@bull-board\/api)(?=\/|$)/;

registerHooks({ resolve: (specifier, context, next) => next(specifier.replace(LIBRARY, '$&-oldest'), context) });
