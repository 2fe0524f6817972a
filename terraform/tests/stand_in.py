# mypy: ignore-errors
"""Runs moto on loopback, with what an operator creates before the first apply, and with the parts of AWS that moto lacks."""

import contextlib
import functools
import logging
import multiprocessing
import os
import re
import threading
from collections.abc import Iterator
from typing import Any

import boto3
from moto import backends, settings
from moto.acmpca.models import CertificateAuthority
from moto.autoscaling.models import FakeAutoScalingGroup, FakeScalingPolicy, LifecycleHook
from moto.autoscaling.responses import AutoScalingResponse
from moto.core import responses
from moto.ec2.models import ec2_backends
from moto.ec2.models.launch_templates import LaunchTemplate
from moto.ec2.models.security_groups import SecurityGroupRule
from moto.ec2.models.vpcs import VPCBackend
from moto.ec2.responses.security_groups import SecurityGroups
from moto.ec2.responses.vpcs import VPCs
from moto.moto_server.werkzeug_app import DomainDispatcherApplication
from moto.route53 import models as route53
from moto.route53.responses import Route53
from moto.s3.models import s3_backends
from moto.s3.responses import S3Response
from moto.server import ThreadedMotoServer

REGIONS = ["us-east-1", "us-west-2", "eu-west-1"]


def start() -> dict[str, Any]:
    """Returns the variables that name what it has created."""
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    fill_gaps()
    save_work()
    serve()
    os.environ.update(
        AWS_ACCESS_KEY_ID="test",
        AWS_SECRET_ACCESS_KEY="test",
        AWS_EC2_METADATA_DISABLED="true",
        AWS_MAX_ATTEMPTS="3",
        MOTO_EC2_LOAD_DEFAULT_AMIS="false",
    )
    boto3.client("s3", "us-east-2").create_bucket(
        Bucket="acme-terraform", CreateBucketConfiguration={"LocationConstraint": "us-east-2"}
    )
    zone = boto3.client("route53", REGIONS[0]).create_hosted_zone(Name="example.com", CallerReference="test")["HostedZone"]["Id"]
    return {"zone_id": zone.split("/")[-1], "regions": {region: prepare(region) for region in REGIONS}}


def serve():
    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    port = server.get_host_and_port()[1]
    os.environ["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{port}"
    # The provider puts the account's id before this host, so it must be a name. plans.py makes it resolve.
    os.environ["AWS_ENDPOINT_URL_S3_CONTROL"] = f"http://localhost:{port}"


@contextlib.contextmanager
def in_a_copy(function, *arguments, niceness=10):
    """Runs the function in the time that the block leaves, on a forked copy of the cloud and of Terraform's state in S3.

    No request may be in flight, because the copy would inherit its locks.
    """

    def run():
        os.nice(niceness)
        serve()
        function(*arguments)

    copy = multiprocessing.get_context("fork").Process(target=run, daemon=True)
    copy.start()
    yield
    copy.join()
    assert copy.exitcode == 0, f"{function.__name__} failed"


@contextlib.contextmanager
def without(region: str) -> Iterator[list[str]]:
    """Answers each request for the region with 503, and lists it. IAM and Route 53 fail with us-east-1, as in AWS."""
    dispatch, refused = DomainDispatcherApplication.__call__, []

    def refuse(application, environ, start_response):
        scope = re.search(rf"/{region}/([^/]+)/aws4_request", environ.get("HTTP_AUTHORIZATION", ""))
        if not scope:
            return dispatch(application, environ, start_response)
        refused.append(scope[1])
        start_response("503 Service Unavailable", [("Connection", "close")])
        return []

    DomainDispatcherApplication.__call__ = refuse
    yield refused
    DomainDispatcherApplication.__call__ = dispatch


def groups(region: str) -> dict[str, int]:
    """Returns the minimum size of each Auto Scaling group."""
    found = boto3.client("autoscaling", region).describe_auto_scaling_groups()["AutoScalingGroups"]
    return {group["AutoScalingGroupName"]: group["MinSize"] for group in found}


def put_backup(region: str) -> None:
    # Not over HTTP, because the bucket's policy demands TLS.
    s3_backends["123456789012"]["aws"].put_object(f"acme-backups-123456789012-{region}", "acme/1.backup", b"backup")


def unprotect_balancer(region: str) -> None:
    client = boto3.client("elbv2", region)
    [balancer] = client.describe_load_balancers()["LoadBalancers"]
    off = [{"Key": "deletion_protection.enabled", "Value": "false"}]
    client.modify_load_balancer_attributes(LoadBalancerArn=balancer["LoadBalancerArn"], Attributes=off)


def register_image(region: str) -> str:
    image = ec2_backends["123456789012"][region].register_image("meridian")
    image.architecture, image.root_device_name = "arm64", "/dev/xvda"
    return image.id


def deregister(region: str, image: str) -> None:
    boto3.client("ec2", region).deregister_image(ImageId=image)


def prepare(region):
    return {
        "image_id": register_image(region),
        "certificate_arn": boto3.client("acm", region).request_certificate(DomainName="grpc.example.com")["CertificateArn"],
        "join_token_secret_arn": boto3.client("secretsmanager", region).create_secret(Name="acme-join", SecretString="x")["ARN"],
    }


def volumes() -> list[str]:
    found = [volume for region in REGIONS for volume in boto3.client("ec2", region).describe_volumes()["Volumes"]]
    return [volume["VolumeId"] for volume in found if volume["Encrypted"]]


def after(owner, method):
    """Runs the decorated function after a method of moto, with the object and the result."""
    original = getattr(owner, method)

    def decorate(function):
        def both(self, *arguments, **named):
            result = original(self, *arguments, **named)
            function(self, result)
            return result

        setattr(owner, method, both)
        return function

    return decorate


def save_work():
    """Halves the processor time of moto, which computes these anew for every request."""
    responses.method_names_from_class = functools.cache(responses.method_names_from_class)
    modules = list(backends.list_of_moto_modules())
    backends.list_of_moto_modules = lambda: modules
    CertificateAuthority.key = property(functools.cache(CertificateAuthority.key.fget))
    # One request at a time, because concurrent ones each load the model of their service.
    lock, dispatch = threading.Lock(), DomainDispatcherApplication.__call__

    def in_turn(*arguments):
        with lock:
            return dispatch(*arguments)

    DomainDispatcherApplication.__call__ = in_turn


def describe_endpoint_services(_, service_names, region, **__):
    """As in AWS, a zone lacks Private CA."""
    [name] = service_names
    zones = [region + letter for letter in ("ac" if name.endswith("acm-pca") else "abc")]
    details = {"ServiceName": name, "ServiceId": "vpce-svc-1", "ServiceType": [{"ServiceType": "Interface"}]}
    return {"servicesDetails": [details | {"AvailabilityZones": zones}], "serviceNames": [name], "nextToken": ""}


def fill_gaps():
    """Makes moto return what it was given. Otherwise every plan would show changes that AWS does not cause."""
    # Groups launch nothing here: days.py boots the machines.
    FakeAutoScalingGroup.replace_autoscaling_group_instances = lambda *_: None
    route53.create_route53_zone_id = lambda **_: "Z0123456789ABCDEFGHIJ"
    AutoScalingResponse.start_instance_refresh = lambda _: responses.ActionResult({"InstanceRefreshId": "1"})
    route53.HealthCheck.health_check_config = property(lambda check: check.given)
    LaunchTemplate.tags = property(LaunchTemplate.get_tags, lambda *_: None)
    SecurityGroupRule.description = None
    settings.ACM_VALIDATION_WAIT = 0
    VPCBackend.describe_vpc_endpoint_services = describe_endpoint_services

    @after(Route53, "create_health_check")
    def _(request, answer):
        answer.result["HealthCheck"].given = request._get_param("HealthCheckConfig")

    @after(Route53, "update_health_check")
    def _(request, answer):
        changed = {name: request._get_param(name) for name in ["Disabled", "FullyQualifiedDomainName"]}
        answer.result["HealthCheck"].given |= {name: value for name, value in changed.items() if value is not None}

    @after(S3Response, "_bucket_response_put")
    def _(request, _):
        body = str(request.body)
        if "<CreateBucketConfiguration" in body:
            tags = re.findall("<Tag><Key>([^<]*)</Key><Value>([^<]*)</Value></Tag>", body)
            request.backend.put_bucket_tagging(request.bucket_name, dict(tags))

    @after(VPCs, "create_vpc_endpoint")
    def _(request, answer):
        endpoint = answer.result["VpcEndpoint"]
        endpoint.service_region, endpoint.dns_options = request._get_param("ServiceRegion"), request._get_param("DnsOptions")

    @after(LifecycleHook, "__init__")
    def _(hook, _):
        hook.role_arn = hook.notification_target_arn = None

    @after(AutoScalingResponse, "create_auto_scaling_group")
    def _(request, _):
        group = request.autoscaling_backend.autoscaling_groups[request._get_param("AutoScalingGroupName")]
        group.default_instance_warmup = request._get_param("DefaultInstanceWarmup")

    @after(FakeScalingPolicy, "__init__")
    def _(policy, _):
        policy.enabled, policy.predictive_scaling_configuration = True, None

    @after(LaunchTemplate, "__init__")
    def _(template, _):
        data = template.versions[0].data
        data["TagSpecifications"] = [it for it in data["TagSpecifications"] if it["ResourceType"] != "launch-template"]

    @after(SecurityGroups, "authorize_security_group_ingress")
    @after(SecurityGroups, "authorize_security_group_egress")
    def _(request, answer):
        [given] = request._get_param("IpPermissions")
        [source] = given.get("IpRanges") or given.get("UserIdGroupPairs") or given["PrefixListIds"]
        for rule in answer.result["SecurityGroupRules"]:
            rule.description = source.get("Description")
