"""Lists the brokers. Arguments: the library, a broker, the protocol, the SASL mechanism and the password."""
import os
import sys

library, broker, protocol, mechanism, password = sys.argv[1:]
if library == "confluent":
    from confluent_kafka.admin import AdminClient

    settings = {"bootstrap.servers": broker, "security.protocol": protocol, "ssl.ca.location": os.environ.get("CA")}
    admin = AdminClient(settings | {"sasl.mechanism": mechanism, "sasl.username": "shop", "sasl.password": password})
    brokers = admin.list_topics(timeout=3).brokers
else:
    from kafka import KafkaAdminClient

    admin = KafkaAdminClient(bootstrap_servers=broker, security_protocol=protocol, ssl_cafile=os.environ.get("CA"),
                             sasl_mechanism=mechanism, sasl_plain_username="shop", sasl_plain_password=password)
    brokers = admin.describe_cluster()["brokers"]
print("sees", len(brokers), "brokers")
