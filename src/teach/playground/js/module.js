// A simulator that runs the WebAssembly module in a worker, so the page never freezes.
import { find } from '../../../report/run-report/script/dom.js';
import { say } from './words.js';
/** @import { Simulator } from './data.js' */

/** @param {string} url */
async function load(url) {
  const response = await fetch(url);
  if (!response.ok || !response.body) throw new Error(`status ${response.status}`);
  const unpacked = response.body.pipeThrough(new DecompressionStream('gzip'));
  return WebAssembly.compile(await new Response(unpacked).arrayBuffer());
}

/** @param {string} url The address of the module, which is compressed with gzip. @returns {Simulator} */
export function moduleSimulator(url) {
  const script = URL.createObjectURL(new Blob([find('#worker', HTMLScriptElement).text], { type: 'text/javascript' }));
  const loading = load(url).catch(error => error);
  /** @type {Worker | null} */
  let worker = null;
  /** Rejects the request that the worker is busy with. @type {((error: Error) => void) | null} */
  let abandon = null;

  // A run cannot be interrupted, so this ends its worker.
  function stop() {
    if (!abandon) return;
    worker?.terminate();
    worker = null;
    abandon(new Error(say('stopped')));
    abandon = null;
  }

  return {
    async respond(request) {
      const module = await loading;
      if (module instanceof Error) {
        const advice =
          location.protocol === 'file:'
            ? say('needsServer')
            : say('reload');
        throw new Error(say('notLoaded', module.message, advice));
      }
      stop();
      return new Promise((resolve, reject) => {
        worker ??= new Worker(script);
        abandon = reject;
        worker.onmessage = ({ data: { response, error } }) => {
          abandon = null;
          if (error == null) resolve(JSON.parse(response));
          else reject(new Error(say('failed', error)));
        };
        worker.postMessage({ module, request: JSON.stringify(request) });
      });
    },
    stop,
  };
}
