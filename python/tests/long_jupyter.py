import sys

from jupyter_client.manager import start_new_kernel

from conftest import processes, wait_until, write


def test_notebook(work, monkeypatch):
    write("jupyter/kernels/here/kernel.json", f'{{"argv": ["{sys.executable}", "-m", "ipykernel_launcher", "-f", "{{connection_file}}"],'
                                              ' "display_name": "here", "language": "python"}')
    for name in "JUPYTER_PATH", "JUPYTER_RUNTIME_DIR", "IPYTHONDIR":
        monkeypatch.setenv(name, str(work / "jupyter"))
    manager, client = start_new_kernel(kernel_name="here")

    def cell(code):
        texts = []
        reply = client.execute_interactive(code, timeout=120, output_hook=lambda m: texts.append(
            m["content"]["text"] if m["content"].get("name") == "stdout" else ""))
        assert reply["content"]["status"] == "ok", reply["content"]
        return "".join(texts)

    try:
        cell("import os, sheaf\nclass Scale:\n    def __call__(self, x):\n        print('at', x)\n        return x * factor\nfactor = 3")
        assert cell("print(list(sheaf.map(Scale, [1, 2], resume='v1')))") == "at 1\nat 2\n[3, 6]\n"
        cell("class Scale:\n    def __call__(self, x):\n        return x * 5")
        assert cell("print(list(sheaf.map(Scale, [1, 2], resume='v1')))") == "[5, 10]\n"
        cell("import http.client\nhttp.client._MAXHEADERS = 7")
        assert cell("print(*sheaf.map(lambda x: http.client._MAXHEADERS, [0]))") == "7\n"
        client.execute("list(sheaf.map(os.system, ['touch started; sleep 1000']))")
        wait_until((work / "started").exists, "start")
        manager.interrupt_kernel()
        assert client.get_shell_msg(timeout=120)["content"]["ename"] == "KeyboardInterrupt"
        assert len(processes()) == 1
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)
