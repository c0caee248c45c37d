import subprocess

import quark

with subprocess.Popen("target/greeter-c", stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as greeter:
    endpoint = greeter.stdout.readline().strip()
    with quark.blocking.Client(membership=f"static://c@{endpoint}") as client:
        print(client.call("Greeter", "ann", "greet").decode())
