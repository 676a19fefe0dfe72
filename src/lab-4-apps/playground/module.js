// Where the runs come from: the simulator as a WebAssembly module, in a worker, so that the page never freezes.
const simulator = (() => {
  const script = URL.createObjectURL(new Blob([document.querySelector('#worker').textContent], { type: 'text/javascript' }));
  let worker, isBusy;
  async function load() {
    const response = await fetch(document.body.dataset.module);
    if (!response.ok) throw new Error(`status ${response.status}`);
    const unpacked = response.body.pipeThrough(new DecompressionStream('gzip'));
    return WebAssembly.compile(await new Response(unpacked).arrayBuffer());
  }
  const loading = load().catch(error => error);

  // A run cannot be interrupted, only its worker ended.
  function stop() {
    if (!isBusy) return;
    worker.terminate();
    worker = null;
    isBusy = false;
  }

  return {
    async respond(request) {
      const module = await loading;
      if (module instanceof Error) {
        const advice = location.protocol === 'file:' ? 'The playground works only on a web server.' : 'Reload the page to try again.';
        throw new Error(`The simulator could not be loaded (${module.message}). ${advice}`);
      }
      stop();
      worker ??= new Worker(script);
      isBusy = true;
      return new Promise((resolve, reject) => {
        worker.onmessage = ({ data: { response, error } }) => {
          isBusy = false;
          if (error == null) resolve(JSON.parse(response));
          else reject(new Error(`The simulator failed. Please report this with the scenario.\n${error}`));
        };
        worker.postMessage({ module, request: JSON.stringify(request) });
      });
    },
    stop,
  };
})();
